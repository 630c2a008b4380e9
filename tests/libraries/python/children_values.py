"""The tests of values and proxies pass in a pool without the program."""

from pools import run_tests

run_tests("children", "values", "attributes", "operations", "files")
