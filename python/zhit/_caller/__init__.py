"""Makes the calls of the application."""
