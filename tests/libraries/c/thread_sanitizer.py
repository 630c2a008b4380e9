"""The client and the server of zhit.h serve a hundred Hits at once under the thread sanitizer."""
# needs: -fsanitize=thread
# alone

from header import a_hundred_hits_at_once_pass

a_hundred_hits_at_once_pass("-fsanitize=thread")
