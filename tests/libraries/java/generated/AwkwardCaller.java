import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** Calls awkward.py: java AwkwardCaller ADDRESS. */
final class AwkwardCaller {
    static final List<String> TEXTS = List.of("a\"b", "c\\", "*/ d /*", "// e", "\\u000a f", "\\u0022", "g\nh", "größe", "名", "😀", "3d", "int",
            "word_count", "wordCount");

    /** Checks that each name reaches the server unchanged. */
    public static void main(String[] words) throws Exception {
        try (var hit = Zhit.connect(words[0])) {
            var server = Awkward.of(hit);
            Checks.equal(server.members(), List.of(Awkward.Odd.values()));
            Checks.equal(server.names(server.members()).subList(0, TEXTS.size()), TEXTS);
            Checks.equal(server.isIntact(server.fields()), true);
            Checks.equal(List.of(server.fields().word_count(), server.fields().wordCount()), List.of("word_count", "wordCount"));
            Checks.equal(List.of(server.word_count(), server.wordCount()), List.of("word_count", "wordCount"));
            Checks.equal(List.of(server.size(Awkward.Size.MB), server.size(Awkward.Size.Mb)), List.of("MB", "Mb"));
            Checks.equal(Awkward.AB.of((Zhit.Handle) server.all().get(9)) instanceof Awkward.Ab, false);
            var huge = new Zhit.Value("enum", "L4999", Map.of("class", "awkward:Huge"));
            Checks.equal(server.huge(huge), huge);
            Checks.equal(List.of(server.class_(), server.toString_(), server.of_(), server.größe()), List.of("class", "to_string", "of", "größe"));
            Checks.equal(server.parameters("a", "b", "c", "d", "e", "f", new Awkward.ParametersOptions().equals_("g").more("h")), "abcdefgh");
            Checks.equal(((Zhit.Value) server.wide(Awkward.A.A)).type, "namedtuple");
            Checks.equal(Awkward.String_.of((Zhit.Handle) server.all().get(0)).saveHandle_(), "save_handle");
            List<Object> names = new ArrayList<>();
            for (var method : Awkward.class.getMethods()) {
                if (method.getParameterCount() == 0 && method.getReturnType() == String.class) {
                    names.add(method.invoke(server));
                }
            }
            Checks.equal(names.containsAll(TEXTS), true);
        }
    }
}
