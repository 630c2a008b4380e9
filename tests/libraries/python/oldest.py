"""Values and proxies work with Python 3.9."""

# needs: ${XDG_CACHE_HOME:-$HOME/.cache}/zhit/python-3.9/bin/python3.9

from versions import run_tests

run_tests("3.9")
