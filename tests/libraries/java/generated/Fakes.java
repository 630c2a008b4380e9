import java.io.IOException;
import java.util.ArrayList;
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
        Checks.equal(shop.join("a"), "anull[]");
        Checks.equal(shop.join("a", new Zhit.Control()), "anull[]");
        Checks.equal(shop.join("a", new Shop.JoinOptions().b("b").more(1), new Zhit.Control()), "ab[1]");
        try (var spans = shop.spans(2)) {
            Checks.equal(spans.iterator().next(), new Shop.Span(0, 2));
        }
        Checks.fails(UnsupportedOperationException.class, "cannot call total", shop::total);
        Checks.equal(Shop.later(shop, later -> later.join(later.join("a"), new Shop.JoinOptions().b(later.join("b")))).get(),
                "anull[]bnull[][]");
        aFakeRunsABlockAsAServerWould();
        aFakeSharesNoValues();
        aFakeReportsProgress();
        Shop.LaterShop own = new Shop.LaterShop() { };
        Checks.fails(UnsupportedOperationException.class, "cannot call total", own::total);
    }

    private static void aFakeRunsABlockAsAServerWould() throws IOException {
        var circle = new Shop.Circle() {
            @Override
            public long sizeInCircle(long factor) {
                return 2 * factor;
            }
        };
        List<Object> seen = new ArrayList<>();
        Shop fake = new Shop() {
            @Override
            public Circle circle() {
                return circle;
            }

            @Override
            public List<String> kinds(List<Shape> shapes, KindsOptions options) {
                seen.addAll(List.of(shapes, options.last()));
                return List.of("kind");
            }

            @Override
            public String show(Object value) throws IOException {
                seen.add(value);
                throw new Zhit.Raised("KeyError", "no tea");
            }
        };
        List<Zhit.Pending<?>> results = new ArrayList<>();
        Checks.fails(Zhit.Raised.class, "no tea", () -> Shop.later(fake, shop -> {
            List<Shop.LaterShape> shapes = new ArrayList<>(List.of(shop.circle()));
            var kinds = shop.kinds(shapes, new Shop.LaterShopKindsOptions().last(shapes.get(0)));
            shapes.clear();
            var size = shop.circle().sizeInCircle(2);
            Checks.equal(seen, List.of());
            return results.addAll(List.of(size, shop.show(Shop.Tuple2.later(kinds, size)), shop.total()));
        }));
        Checks.equal(seen, List.of(List.of(circle), circle, new Shop.Tuple2<>(List.of("kind"), 4L)));
        Checks.equal(results.get(0).get(), 4L);
        Checks.fails(IllegalStateException.class, "has failed", results.get(1)::get);
        Checks.fails(IllegalStateException.class, "did not run", results.get(2)::get);
    }

    private static void aFakeSharesNoValues() throws IOException {
        List<Shop.Tree> own = new ArrayList<>(List.of(new Shop.Tree(null)));
        Shop fake = new Shop() {
            @Override
            public List<Tree> trees(List<Tree> trees) {
                trees.clear();
                return own;
            }

            @Override
            public void tidy() {
                own.clear();
            }

            @Override
            public String show(Object value) {
                return "first " + ((byte[]) value)[0];
            }
        };
        Checks.fails(IllegalStateException.class, "stop", () -> Shop.later(fake, shop -> {
            shop.tidy();
            throw new IllegalStateException("stop");
        }));
        Checks.equal(own.size(), 1);
        List<Zhit.Pending<?>> results = Shop.later(fake, shop -> {
            byte[] bytes = {1};
            var shown = shop.show(bytes);
            bytes[0] = 2;
            var trees = shop.trees(List.of());
            shop.trees(trees);
            shop.tidy();
            return List.of(shown, trees);
        });
        Checks.equal(List.of(results.get(0).get(), results.get(1).get()), List.of("first 1", List.of(new Shop.Tree(null))));
    }

    private static void aFakeReportsProgress() throws IOException {
        Shop fake = new Shop() {
            @Override
            public String join(String a, JoinOptions options, Zhit.Control control) throws IOException {
                control.report(1, 2, a);
                return a;
            }
        };
        List<String> reports = new ArrayList<>();
        fake.join("half", new Zhit.Control().onProgress((done, total, text) -> reports.add(text)));
        Checks.equal(reports, List.of("half"));
    }
}
