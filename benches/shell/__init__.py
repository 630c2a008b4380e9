"""The commands of zhit beside the tools that a shell user would otherwise use."""
