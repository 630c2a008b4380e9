"""A unit test outside the client can fake a server's errors, downloads and progress."""

import fixtures
import pytest

pytestmark = pytest.mark.needs("javac")

TEST = """
import java.io.*;
import java.util.*;

public class Fake {
    static void convert(Zhit.Into output, Zhit.Control control) throws IOException {
        output.destination().write(42);
        control.report(1, 2, "half");
        throw new Zhit.Raised(List.of("builtins:KeyError", "LookupError"), "no page", "line 3", List.of(7), Map.of("page", 8));
    }

    public static void main(String[] words) throws IOException {
        var file = new ByteArrayOutputStream();
        try {
            convert(new Zhit.Into(file), new Zhit.Control().onProgress((done, all, text) -> System.out.println(done + "/" + all + text)));
        } catch (Zhit.Raised error) {
            System.out.println(List.of(error.code, error.reason, error.is("LookupError"), error.args.get(0), error.attributes));
        }
        System.out.println(file.toByteArray()[0]);

        var plain = new Zhit.Raised("ValueError", "bad");
        System.out.println(List.of(plain.name, plain.message, plain.args.size()));
        try {
            new Zhit.Raised(List.of(), "", "", List.of(), Map.of());
        } catch (IllegalArgumentException error) {
            System.out.println("no class");
        }
    }
}
"""


def test_a_fake_needs_no_reflection(site):
    printed = site.run(*fixtures.java("Fake", TEST))
    assert printed.splitlines() == ["1/2half", "[1, KeyError: no page, true, 7, {page=8}]", "42", "[ValueError, bad, 0]", "no class"]
