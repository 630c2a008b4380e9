"""Real libraries and a real model, with and without preload."""
