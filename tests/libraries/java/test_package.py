"""The jar of the Java client."""

import fixtures
import pytest
from support import LIBRARIES

pytestmark = [pytest.mark.release, pytest.mark.needs("javac", "jar")]

PAGE = """
package shop;

import zhit.Zhit;

public class Page {
    public static void main(String[] words) throws Exception {
        try (var hit = Zhit.builder(words[0]).label("/").waitFor("30s").connect()) {
            System.out.println(new String(hit.ask("a page".getBytes())));
        }
        try (var hit = Zhit.builder(words[0]).pool("none").waitFor("1ms").connect()) {
            hit.ask(new byte[0]);
        } catch (Zhit.Busy error) {
            System.out.println(error.code);
        }
    }
}
"""


def test_a_project_with_its_own_package_can_import_the_jar(site):
    jar = site.run(LIBRARIES / "java/package", "out").strip()
    site.worker("--builtin", "echo")
    site.run("javac", *(f"-J{flag}" for flag in fixtures.JVM), "-cp", jar, "-d", "classes", site.write("shop/Page.java", PAGE))
    address = site.listener("--wait", "30s")
    assert site.run("java", "-cp", f"{jar}:classes", "shop.Page", address) == "a page\n5\n"
