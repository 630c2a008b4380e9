"""The test of `zhit.Executor` passes without the program."""

# needs: ${XDG_CACHE_HOME:-$HOME/.cache}/zhit/examples/bin/django-admin

from pools import run_tests

run_tests("children", "executor")
