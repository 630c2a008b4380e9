"""Pools that serve rig/library.* and are shared by a file's cases."""

import functools

import pytest

from .rig import serve


@pytest.fixture(scope="module")
def client_for(shared_site):
    """A function that returns the client for a language, and starts its pool on first use."""
    return functools.cache(functools.partial(serve, shared_site))


@pytest.fixture(params=[pytest.param("c", marks=pytest.mark.needs("cc")), pytest.param("cpp", marks=pytest.mark.needs("c++")), "python"])
def client(request, client_for):
    """Runs the case once for each language."""
    return client_for(request.param)
