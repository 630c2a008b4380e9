"""A page in Java exchanges records and arrays with a server with zhit.hpp, and its close waits for the destructors."""
# needs: java javac c++

from pathlib import Path

from support import LIBRARIES, Site

PAGE = """
import java.util.List;
import java.util.Map;

class Native {
    private record Word(String text, List<Double> box, Integer fontSize) { }
    private record Channels(float[] left) { }

    public static void main(String[] arguments) throws Exception {
        var hit = Zhit.connect(arguments[0]);
        Word[] words = {new Word("a", List.of(0.5, 2.0), 12), new Word("b", List.of(3.0, 4.0), null)};
        Calls.equal(hit.call(Zhit.Handle.class, "typeset", List.of(words)).call(Word[].class, "words"), words);
        float[] samples = new float[5000];
        samples[1] = 0.1f;
        Calls.equal(hit.call(Channels.class, "channels", Map.of("left", samples)).left(), samples);
        Calls.equal(hit.call(byte[].class, "pixels", new short[] {0, 255}), new byte[] {0, -1});
        hit.call("fuse");
        Calls.fails(Zhit.Lost.class, "", () -> {
            hit.close();
            return null;
        });
    }
}
"""

with Site() as site:
    here = Path(__file__).resolve().parent
    site.run("c++", "-std=c++17", f"-I{LIBRARIES / 'c'}", here.parent / "dotnet/library.cpp", "-pthread", "-o", "library")
    site.worker("--slots", "1", "--server", "--", "./library")
    site.run("javac", "-encoding", "UTF-8", "-d", ".", LIBRARIES / "java/Zhit.java", here / "Calls.java", site.write("Native.java", PAGE))
    site.run("java", "-cp", ".", "Native", site.listener("--wait", "30s"))
