"""The tests of values and proxies pass in a pool with the program."""

from pools import run_tests

run_tests("program", "values", "attributes", "operations", "files")
