"""The cost of new processes: for the first result, for a short program, and for each job."""
