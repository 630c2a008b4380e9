"""The jobs. Each new process imports this module, so it imports nothing that they do not need."""

import importlib
import os


def job(*modules: str) -> int:
    for module in modules:
        importlib.import_module(module)
    return os.getpid()
