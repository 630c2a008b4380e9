"""Batches of jobs: `map` and `submit` of `zhit.Pool`, `zhit.Executor`, pebble and `ProcessPoolExecutor`."""
