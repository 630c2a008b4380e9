"""Batches of jobs: `map` and `submit` of `zhit.Pool` beside those of pebble and `ProcessPoolExecutor`."""
