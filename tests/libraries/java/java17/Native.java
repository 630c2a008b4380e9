import java.time.Duration;
import java.time.Instant;
import java.time.Month;
import java.util.List;
import java.util.Map;

/** Exchanges records, arrays and batches with the server dotnet/library.cpp: java Native ADDRESS. */
class Native {
    private record Word(String text, List<Double> box, Integer fontSize) { }
    private record Channels(float[] left) { }
    private record Item(int number, Zhit.Handle token) { }
    private record Later(Instant time, Duration span) { }
    private enum Weight { THIN, SEMIBOLD }

    private static void readBatches(Zhit hit) throws Exception {
        var tokens = hit.call(Zhit.Generator.class, "tokens", 100);
        Item first = tokens.items(Item.class).iterator().next();
        Calls.fails(ClassCastException.class, "expected String", tokens.items(String.class).iterator()::next);
        Calls.equal(hit.call("alive"), 15L);
        tokens.close();
        Calls.equal(List.of(hit.call("alive"), first.token().call("number")), List.of(1L, 0L));
        Calls.fails(IllegalStateException.class, "it is closed", tokens.iterator()::next);
        for (int count : new int[] {0, 16, 100}) {
            int read = 0;
            for (Item item : hit.call(Zhit.Generator.class, "tokens", count).items(Item.class)) {
                Calls.equal(item.number(), read++);
            }
            Calls.equal(read, count);
        }
    }

    public static void main(String[] arguments) throws Exception {
        var hit = Zhit.connect(arguments[0]);
        Word[] words = {new Word("a", List.of(0.5, 2.0), 12), new Word("b", List.of(3.0, 4.0), null)};
        Calls.equal(hit.call(Zhit.Handle.class, "typeset", List.of(words)).call(Word[].class, "words"), words);
        float[] samples = new float[5000];
        samples[1] = 0.1f;
        Calls.equal(hit.call(Channels.class, "channels", Map.of("left", samples)).left(), samples);
        Calls.equal(hit.call(byte[].class, "pixels", new short[] {0, 255}), new byte[] {0, -1});
        var span = Duration.ofMillis(-1500);
        Calls.equal(hit.call(Later.class, "later", Instant.EPOCH, span), new Later(Instant.ofEpochMilli(-1500), span));
        Calls.equal(hit.call(Weight.class, "weight", Weight.SEMIBOLD), Weight.SEMIBOLD);
        Calls.fails(ClassCastException.class, "Month has no member thin", () -> hit.call(Month.class, "weight", "thin"));
        readBatches(hit);
        hit.call("fuse");
        hit.call("tokens", 0);
        Calls.fails(Zhit.Lost.class, "", () -> {
            hit.close();
            return null;
        });
    }
}
