"""zhit.h compiles without a warning of GCC."""
# needs: gcc g++

from header import compiles_without_a_warning

compiles_without_a_warning("gcc", "g++", "-Wall", "-Wextra", "-Wpedantic", "-Wconversion", "-Wshadow", "-Wcast-qual", "-Wwrite-strings")
