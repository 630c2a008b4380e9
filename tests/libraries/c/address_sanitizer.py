"""The client and the server of zhit.h serve a hundred Hits at once under the address sanitizer."""
# needs: -fsanitize=address,undefined
# alone

from header import a_hundred_hits_at_once_pass

a_hundred_hits_at_once_pass("-fsanitize=address,undefined")
