import java.io.IOException;
import java.util.List;

/** Implements generated interfaces without a server. */
final class Fakes {
    /** Checks that one override serves all overloads of a method. */
    public static void main(String[] words) throws IOException {
        Shop shop = new Shop() {
            @Override
            public String join(String a, JoinOptions options) {
                return a + options.b() + options.more();
            }

            @Override
            public Zhit.Items<Span> spans(long count) {
                return List.of(new Span(0, count))::iterator;
            }
        };
        Checks.equal(shop.join("a", new Zhit.Control()), "anull[]");
        Checks.equal(shop.join("a", new Shop.JoinOptions().b("b").more(1), new Zhit.Control()), "ab[1]");
        try (var spans = shop.spans(2)) {
            Checks.equal(spans.iterator().next(), new Shop.Span(0, 2));
        }
        Checks.fails(UnsupportedOperationException.class, "cannot call total", shop::total);
    }
}
