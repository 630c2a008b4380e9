"""An unchanged exiftool that stays alive between calls."""
