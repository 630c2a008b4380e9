"""`zhit.api` has each public name, for editors and tools."""

import io

import pytest
import zhit
import zhit.api
from support import equal


def test_the_module_has_each_name_of_the_package():
    names = {*zhit.__all__, *zhit._LATER}
    # `import *` must not replace the standard ProcessPoolExecutor.
    equal(set(zhit.api.__all__), names - {"ProcessPoolExecutor"} | {"Later", "Page", "ServerTraceback"})
    assert all(getattr(zhit.api, name) is getattr(zhit, name) for name in names)


def test_each_name_has_a_description():
    equal([name for name in zhit.api.__all__ if not getattr(zhit.api, name).__doc__], [])


def test_a_page_and_the_cause_of_its_exception_have_these_types(here):
    with zhit.Pool(io.BytesIO, processes=1) as pool:
        page = pool.open()
        assert isinstance(page, zhit.api.Page)
        with page as file, pytest.raises(ValueError, match="negative") as raised:
            file.seek(-1)
    assert isinstance(raised.value.__cause__, zhit.api.ServerTraceback)
