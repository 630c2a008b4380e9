"""A unit test in another assembly can fake a server's errors, downloads and progress."""

import fixtures
import pytest

pytestmark = pytest.mark.needs("csc")

TEST = """
using System;
using System.IO;

class Test : IProgress<Zhit.Progress>
{
    static void Convert(Zhit.Into output, IProgress<Zhit.Progress> progress)
    {
        output.Destination.WriteByte(42);
        progress.Report(new Zhit.Progress(1, 2, "half"));
        throw new Zhit.Raised(new[] { "KeyError", "LookupError" }, "no page", "line 3");
    }

    public void Report(Zhit.Progress report) => Console.WriteLine($"{report.Done}/{report.Total} {report.Text}");

    static void Main()
    {
        var file = new MemoryStream();
        try { Convert(new Zhit.Into(file), new Test()); }
        catch (Zhit.Raised error) { Console.WriteLine($"{error.Code} {error.Message}, {error.Names[1]}, {error.Traceback}"); }
        Console.WriteLine(file.ToArray()[0]);

        var plain = new Zhit.Raised("ValueError", "bad");
        Console.WriteLine($"{plain.Name}, {plain.Text}, {plain.Traceback.Length}");
        try { new Zhit.Raised(new string[0], "", ""); }
        catch (ArgumentException error) { Console.WriteLine(error.ParamName); }
    }
}
"""

REPORTS = """
System.Console.WriteLine(new Zhit.Progress(3, 10, "page 3"));
System.Console.WriteLine(new Zhit.Progress(3, 10, ""));
System.Console.WriteLine(new Zhit.Progress(3, 0, "rows"));
System.Console.WriteLine(new Zhit.Progress(3, 0, ""));
"""


def test_a_fake_needs_no_reflection(site):
    printed = site.run(*fixtures.dotnet_page(TEST))
    assert printed.splitlines() == ["1/2 half", "70 KeyError: no page, LookupError, line 3", "42", "ValueError, bad, 0", "names"]


def test_a_progress_report_prints_its_numbers_and_text(site):
    printed = site.run(*fixtures.dotnet_page(REPORTS))
    assert printed.splitlines() == ["3/10 page 3", "3/10", "3 rows", "3"]
