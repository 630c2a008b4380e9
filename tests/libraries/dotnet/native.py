"""A page on .NET calls a server with zhit.hpp through interfaces, and compares a wrong interface with it."""
# needs: dotnet c++

import fixtures
from support import Site, equal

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
  IWrong.Rest, result: it is Int32, but the server has void
(16, 1, 0)
(0, True)
(16, True)
(100, True)
(-1500, -00:00:01.5000000, SemiBold)
cannot convert the result of weight: System.DayOfWeek has no member thin
close has waited
"""

with Site() as site:
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    equal(site.run(*fixtures.dotnet("Native"), site.listener("--wait", "30s")), EXPECTED)
