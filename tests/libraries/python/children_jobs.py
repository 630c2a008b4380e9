"""The tests of jobs pass in a pool without the program."""

from pools import run_tests

run_tests("children", "jobs", "job_batches")
