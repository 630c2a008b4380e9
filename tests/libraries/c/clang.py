"""zhit.h compiles without a warning of Clang, except those about padding, old standards, casts that C needs, and pointer arithmetic."""
# needs: clang clang++

from header import compiles_without_a_warning

ALLOWED = (
    "padded",
    "declaration-after-statement",
    "old-style-cast",
    "zero-as-null-pointer-constant",
    "c++98-compat-pedantic",
    "unknown-warning-option",
    "unsafe-buffer-usage",
)

compiles_without_a_warning("clang", "clang++", "-Weverything", *(f"-Wno-{name}" for name in ALLOWED))
