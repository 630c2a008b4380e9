"""The calling side: sends the application's calls to the servers."""
