"""CMake projects get the target zhit::zhit through FetchContent. packaging/check-packages tests the Debian package's target."""

import pytest
from support import ROOT

pytestmark = pytest.mark.needs("cmake", "make", "cc", "c++")

BUILD_SECONDS = 300

PROJECT = """
cmake_minimum_required(VERSION 3.19)
project(shop {language})
set(CMAKE_CXX_STANDARD 11)
include(FetchContent)
FetchContent_Declare(zhit SOURCE_DIR "{root}")
{before}
FetchContent_MakeAvailable(zhit)
{after}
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

CPP_SUBDIRECTORY = """
project(tools CXX)
add_library(tool OBJECT tool.cpp)
target_link_libraries(tool PRIVATE zhit::zhit)
"""

OWN_ALIAS = """
add_library(zhit_headers INTERFACE)
add_library(zhit::zhit ALIAS zhit_headers)
target_compile_definitions(zhit_headers INTERFACE CODE=0)
"""

OWN_IMPORTED = """
add_library(zhit::zhit INTERFACE IMPORTED)
target_compile_definitions(zhit::zhit INTERFACE CODE=0)
"""


def build(site, source, text, language="C", before="", after=""):
    site.write("shop/CMakeLists.txt", PROJECT.format(language=language, root=ROOT, source=source, before=before, after=after))
    site.write(f"shop/{source}", text)
    site.run("cmake", "-S", "shop", "-B", "build", seconds=BUILD_SECONDS)
    site.run("cmake", "--build", "build", seconds=BUILD_SECONDS)


@pytest.mark.parametrize(("language", "source"), [("C", "page.c"), ("CXX", "page.cpp")])
def test_a_project_with_one_language_calls_a_pool(site, language, source):
    build(site, source, PAGE, language)
    site.worker("--builtin", "echo")
    assert site.run("build/page", site.listener("--wait", "30s")) == "a page\n"


@pytest.mark.parametrize(
    "own",
    [{"before": OWN_ALIAS}, {"after": OWN_ALIAS}, {"after": OWN_IMPORTED}, {"after": f"if(NOT TARGET zhit::zhit){OWN_ALIAS}endif()"}],
    ids=["before", "after", "imported", "guarded"],
)
def test_a_project_keeps_its_own_target_for_the_headers(site, own):
    build(site, "page.c", "int main(void) { return CODE; }", **own)
    site.run("build/page")


def test_a_project_can_inspect_the_headers_target_right_after_the_fetch(site):
    after = 'get_target_property(folder zhit::headers INTERFACE_INCLUDE_DIRECTORIES)\nfile(COPY "${folder}/zhit.h" DESTINATION copy)'
    build(site, "page.c", PAGE, after=after)
    assert (site.folder / "build/copy/zhit.h").exists()


@pytest.mark.parametrize("is_installed", [False, True], ids=["fetched", "installed"])
def test_a_c_target_builds_although_a_subdirectory_enables_cpp(site, is_installed):
    site.write("shop/tools/CMakeLists.txt", CPP_SUBDIRECTORY)
    site.write("shop/tools/tool.cpp", PAGE)
    site.write("usr/lib/cmake/zhit/zhit-config.cmake", (ROOT / "packaging/debian/zhit-config.cmake").read_text())
    site.write("usr/include/zhit.h", (ROOT / "libraries/c/zhit.h").read_text())
    before = f'find_package(zhit REQUIRED PATHS "{site.folder}/usr" NO_DEFAULT_PATH)' if is_installed else ""
    build(site, "page.c", PAGE, before=before, after="add_subdirectory(tools)")


def test_a_project_may_add_zhit_twice(site):
    build(site, "page.c", PAGE, after='if(NOT TARGET zhit::zhit)\nadd_subdirectory("${zhit_SOURCE_DIR}" again)\nendif()')


def test_a_later_find_package_keeps_the_fetched_headers(site):
    site.write("usr/lib/cmake/zhit/zhit-config.cmake", (ROOT / "packaging/debian/zhit-config.cmake").read_text())
    site.write("usr/include/zhit.h", "#error this is the installed header\n")
    build(site, "page.c", PAGE, after=f'find_package(zhit REQUIRED PATHS "{site.folder}/usr" NO_DEFAULT_PATH)')
