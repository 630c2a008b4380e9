"""Large values in the ordinary containers of each language."""
