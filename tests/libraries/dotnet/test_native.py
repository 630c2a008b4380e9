""".NET calls servers that use zhit.hpp."""

import fixtures
import pytest
from common import class_worker, tcp_listener

pytestmark = pytest.mark.needs("dotnet", "c++")

EXPECTED = """\
(a, 0.5, 12) (b, 3, )
1.5 0.1
0 255
(2, )
cannot use IWrong with this server:
  WrongWord.Text: it is Int32, but the server has text
  WrongWord.Colour: Word(text text, double[2] box, int? font_size) has no field colour
  WrongWord: it lacks the field box of Word(text text, double[2] box, int? font_size)
  IWrongPage.Words, result: it is String[], but the server has Word[]
  IWrong.Channels, parameter samples: it is Single[], but the server has map<float[]>
  IWrong.Channels, result: it is Dictionary<String, Int32[]>, but the server has map<float[]>
  IWrong.FirstOf, result: it is Int32, but the server has int?
  IWrong.Maybe, result: it is ValueTuple<Int32, Int32>, but the server has tuple<int,int?>
  IWrong.Rest, result: it is Int32, but the server has void
(16, 1, 0)
(0, True)
(16, True)
(100, True)
cannot use Into for tokens: it returns a generator, not pieces; remove Into and read its items
(-1500, -00:00:01.5000000, SemiBold)
cannot convert the result of weight: System.DayOfWeek has no member thin
close has waited
"""


def test_a_right_interface_calls_the_server_and_a_wrong_one_gets_a_list_of_differences(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    assert site.run(*fixtures.dotnet("Native"), site.listener("--wait", "30s")) == EXPECTED


@pytest.mark.parametrize("runtime", ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])])
def test_columns_match_json_and_large_arrays_survive_frames_of_any_size(site, runtime):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "c/records.cpp"))
    assert site.run(*fixtures.dotnet("Values", runtime), tcp_listener(site, "--wait", "30s")) == "done\n"


@pytest.mark.parametrize("runtime", ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])])
def test_numbers_travel_in_bulk_and_arrive_unchanged(site, runtime):
    site.write("shows.py", "class Shows:\n    def show(self, value):\n        return repr(value)")
    site.worker("--pool", "cpp", "--server", "--", fixtures.c(fixtures.TESTS / "c/large_values.cpp"))
    class_worker(site, "shows:Shows", "--pool", "python")
    addresses = [tcp_listener(site, "--pool", pool, "--wait", "30s") for pool in ("cpp", "python")]
    assert site.run(*fixtures.dotnet("Numbers", runtime), *addresses) == "done\n"


REDEPLOYED = """
using System;
using System.IO;
using System.Linq;

foreach (var release in args)
{
    File.Delete("app.sock");
    File.CreateSymbolicLink("app.sock", release);
    using var hit = new Zhit("app.sock");
    Console.WriteLine(hit.Call<double[]>("doubles", Enumerable.Repeat(0.5, 5000).ToList()).Length);
}
"""


@pytest.mark.needs("dotnet")
def test_a_python_class_that_replaces_a_cpp_server_gets_lists(site):
    site.write("doubles.py", "class Doubles:\n    def doubles(self, value):\n        return value if isinstance(value, list) else []")
    site.worker("--pool", "cpp", "--server", "--", fixtures.c(fixtures.TESTS / "c/large_values.cpp"))
    class_worker(site, "doubles:Doubles", "--pool", "python")
    addresses = [site.listener("--pool", pool, "--wait", "30s", address=f"{pool}.sock") for pool in ("cpp", "python")]
    assert site.run(*fixtures.dotnet_page(REDEPLOYED), *addresses) == "5000\n5000\n"
