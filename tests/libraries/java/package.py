"""An empty project with a package of its own imports the jar, and serves a page. Java also starts the source, here at its old path."""
# needs: javac jar
# release: packages

from fixtures import JVM
from support import LIBRARIES, ROOT, Site, equal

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

with Site() as site:
    jar = site.run(LIBRARIES / "java/package", "out").strip()
    site.worker("--builtin", "echo")
    site.run("javac", *(f"-J{flag}" for flag in JVM), "-cp", jar, "-d", "classes", site.write("shop/Page.java", PAGE))
    address = site.listener("--wait", "30s")
    equal(site.run("java", "-cp", f"{jar}:classes", "shop.Page", address), "a page\n5\n")
    equal(site.run("java", *JVM, ROOT / "examples/clients/Zhit.java", address, "a request"), "a request\n")
