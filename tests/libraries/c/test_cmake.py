"""CMake projects get the target zhit::zhit through FetchContent. packaging/check-packages tests the Debian package's target."""

import pytest
from support import ROOT

pytestmark = pytest.mark.needs("cmake", "make", "cc", "c++")

BUILD_SECONDS = 300

PROJECT = """
cmake_minimum_required(VERSION 3.14)
project(shop {language})
set(CMAKE_CXX_STANDARD 11)
include(FetchContent)
FetchContent_Declare(zhit SOURCE_DIR "{root}")
FetchContent_MakeAvailable(zhit)
add_executable(page {source})
target_link_libraries(page PRIVATE zhit::zhit)
"""

PAGE = """
#include <zhit.h>

#if defined __cplusplus && __cplusplus < 201703L
#error zhit.hpp needs C++17
#endif

int main(int count, char **words) {
    zhit_error error;
    zhit_client *client = zhit_open(words[count - 1], NULL, &error);
    return !client || puts(zhit_ask(client, "a page", 6).text) < 0;
}
"""


@pytest.mark.parametrize(("language", "source"), [("C", "page.c"), ("CXX", "page.cpp")])
def test_a_project_with_one_language_calls_a_pool(site, language, source):
    site.write("shop/CMakeLists.txt", PROJECT.format(language=language, root=ROOT, source=source))
    site.write(f"shop/{source}", PAGE)
    site.run("cmake", "-S", "shop", "-B", "build", seconds=BUILD_SECONDS)
    site.run("cmake", "--build", "build", seconds=BUILD_SECONDS)
    site.worker("--builtin", "echo")
    assert site.run("build/page", site.listener("--wait", "30s")) == "a page\n"


def test_a_project_keeps_its_own_targets_for_the_headers(site):
    own = """
add_library(zhit_headers INTERFACE)
add_library(zhit::zhit ALIAS zhit_headers)
target_compile_definitions(zhit_headers INTERFACE CODE=0)
"""
    project = PROJECT.format(language="C", root=ROOT, source="page.c")
    site.write("shop/CMakeLists.txt", project.replace("include(FetchContent)", f"{own}include(FetchContent)"))
    site.write("shop/page.c", "int main(void) { return CODE; }")
    site.run("cmake", "-S", "shop", "-B", "build", seconds=BUILD_SECONDS)
    site.run("cmake", "--build", "build", seconds=BUILD_SECONDS)
    site.run("build/page")
