import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Calls the conformance suite's servers, and those in C and C++: java NativeCaller CHECK ADDRESS. */
final class NativeCaller {
    /** Runs one check. */
    public static void main(String[] words) throws Exception {
        if (words[0].equals("later")) {
            later(Zhit.builder(words[1]));
            return;
        }
        try (var hit = Zhit.connect(words[1])) {
            NativeCaller.class.getDeclaredMethod(words[0], Zhit.class).invoke(null, hit);
        }
    }

    static InputStream upload(String text) {
        return new ByteArrayInputStream(text.getBytes(StandardCharsets.UTF_8));
    }

    static void sample(Zhit hit) throws IOException {
        var sample = Sample.of(hit);
        Checks.equal(sample.nameOf(sample.make("a")), "a");
        Checks.equal(sample.isSample("text", sample.sample("text")), true);
        Checks.equal(sample.ignore(new Sample.IgnoreOptions().more(1, 2)), "ignored");
        var output = new ByteArrayOutputStream();
        Checks.equal(sample.upper(upload("tea"), output), 3L);
        Checks.equal(output.toString(StandardCharsets.UTF_8), "TEA");
        Checks.equal(sample.pattern(2).iterator().next(), new byte[] {0, 1});
        Checks.fails(Zhit.Raised.class, "no page", () -> sample.fail("page", 1));
    }

    static void methods(Zhit hit) throws IOException {
        var methods = Untyped.of(hit);
        Checks.equal(methods.subtract(5, 3), 2L);
        Checks.equal(methods.echoDoubles(new double[] {0.5}), new double[] {0.5});
        Checks.equal(methods.nameOf(Untyped.Thing.of((Zhit.Handle) methods.make("a"))), "a");
        var output = new ByteArrayOutputStream();
        Checks.equal(methods.upper(upload("tea"), output), 3L);
        Checks.equal(output.toString(StandardCharsets.UTF_8), "TEA");
        List<Object> reports = new ArrayList<>();
        Checks.equal(methods.steps(1, new Zhit.Control().onProgress((done, total, text) -> reports.add(done))), 1L);
        Checks.equal(reports.size(), 1);
        var control = new Zhit.Control();
        control.onProgress((done, total, text) -> control.cancel());
        Checks.equal(Checks.fails(Zhit.Failed.class, "", () -> methods.wait_(control)).code, 125);
    }

    static void classes(Zhit hit) throws IOException {
        var server = Classes.of(hit);
        try (Classes.Both both = server.both(new Classes.BothOptions().number(5))) {
            Checks.equal(List.of(both.kind(), both.times(2), both.left()), List.of("right", 10, 1));
            Checks.equal(List.of(server.rightOf(), server.rightOf(new Classes.RightOfOptions().right(both))), List.of(0, 5));
        }
        Checks.equal(server.alive(), 0);
        Checks.equal(((Classes.Right) server.shared()).get(), 9);
        List<Integer> values = new ArrayList<>();
        server.numbers(3).cursors().forEach(cursor -> values.add(values.size()));
        server.numbers(2).values().forEach(values::add);
        Checks.equal(values, List.of(0, 1, 2, 0, 1));
        var output = new ByteArrayOutputStream();
        server.count(upload(" ".repeat(70_001)), output);
        Checks.equal(output.toString(StandardCharsets.UTF_8).trim(), "70000 70006");
        Checks.equal(Checks.fails(Zhit.Raised.class, "", () -> server.fail(1)).is(Classes.Errors.NOT_FOUND), true);
    }

    static void values(Zhit hit) throws IOException {
        var server = Classes.of(hit);
        Checks.equal(List.of(server.op(), server.op(new Classes.OpOptions().op(Classes.Op.AND))), List.of(Classes.Op.OR, Classes.Op.AND));
        Checks.equal(server.mode(), Set.of(Classes.Mode.READ, Classes.Mode.WRITE));
        Checks.equal(server.mode(new Classes.ModeOptions().mode(Set.of(Classes.Mode.WRITE))), Set.of(Classes.Mode.WRITE));
        var entry = new Classes.Entry(Classes.Op.OR, "abc", new short[] {1, -2}, new byte[] {0, -1});
        Checks.equal(server.entry(entry), entry);
        var rows = List.of(new Classes.Tuple3<Classes.Op, Double, String>(Classes.Op.AND, null, "ä"));
        Checks.equal(server.tuples(rows), rows);
        Checks.equal(server.ordered(Set.of(2, 1)), Set.of(1, 2));
        Checks.equal(server.seconds(Duration.ofSeconds(3)), Duration.ofSeconds(3));
        Checks.equal(server.date(Instant.ofEpochSecond(1)), new Classes.Tuple2<>(Instant.ofEpochSecond(1), 1_000_000L));
        Checks.equal(server.degrees(Map.of("a", new double[] {1.5})).get("a"), new double[] {1.5});
        Checks.equal(server.text("ä"), "ä");
        Checks.equal(server.raw(new byte[] {-1}), new byte[] {-1});
    }

    static void later(Zhit.Builder builder) throws IOException {
        List<Zhit.Pending<?>> results = Classes.later(builder, server -> {
            var bytes = server.raw(server.raw(server.text("a")));
            var entry = Classes.Entry.later(server.op(), server.text(bytes), Zhit.Pending.of(new short[] {1, -2}),
                    Zhit.Pending.of(new byte[] {0, -1}));
            return List.of(server.entry(server.entry(entry)), server.mode(new Classes.ModeOptions().mode(server.mode())));
        });
        Checks.equal(results.get(0).get(), new Classes.Entry(Classes.Op.OR, "a", new short[] {1, -2}, new byte[] {0, -1}));
        Checks.equal(results.get(1).get(), Set.of(Classes.Mode.READ, Classes.Mode.WRITE));
    }

    static void table(Zhit hit) throws IOException {
        var server = Plain.of(hit);
        for (int length : new int[] {0, 2, 10_000}) {
            var bytes = new byte[length];
            var floats = new float[length];
            Arrays.fill(bytes, (byte) 200);
            Arrays.fill(floats, 0.1f);
            Checks.equal(server.uint8s(bytes), bytes);
            Checks.equal(server.floats(floats), floats);
        }
        Checks.equal(server.note(), new Plain.Note(null));
        Checks.equal(server.note(new Plain.NoteOptions().key("title")), new Plain.Note("a"));
        Checks.fails(ClassCastException.class, "it has no field title", () -> server.note(new Plain.NoteOptions().key("heading")));
    }

    static void records(Zhit hit) throws IOException {
        var server = Tables.of(hit);
        var parts = Collections.nCopies(100, new Tables.Part(1, "m"));
        List<Tables.Row> rows = new ArrayList<>();
        for (int i = 0; i < 100; i++) {
            rows.add(new Tables.Row(i, Long.MIN_VALUE, 0.5, true, "a", i % 2 == 0 ? null : 1L, null, false, null, parts.subList(0, i)));
        }
        Checks.equal(server.asColumns(rows), rows);
        Checks.equal(server.asObjects(rows), rows);
        Checks.equal(server.shelf(parts), new Tables.Shelf(parts, parts));
        Checks.equal(server.pair(parts), new Tables.Tuple2<>(parts, parts));
    }
}
