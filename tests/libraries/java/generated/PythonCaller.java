import java.io.IOException;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;

/** Calls typed_shop.py through the code of its first release: java PythonCaller CHECK ADDRESS. */
final class PythonCaller {
    /** Runs one check. */
    public static void main(String[] words) throws Exception {
        Zhit.Builder builder = Zhit.builder(words[1]);
        if (words[0].equals("later")) {
            later(builder);
            resultsAreArguments(builder);
        } else if (words[0].equals("session")) {
            session(words[1]);
        } else {
            try (var hit = builder.connect()) {
                PythonCaller.class.getDeclaredMethod(words[0], Shop.class).invoke(null, Shop.of(hit));
            }
            if (words[0].equals("changes")) {
                Checks.fails(ClassCastException.class, "WRITE is 4 instead of 2", Shop.later(builder, shop -> shop.rights(5))::get);
            }
        }
    }

    static void records(Shop shop) throws IOException {
        var rights = Set.of(Shop.Right.READ, Shop.Right.RUN);
        var task = new Shop.Task(Shop.Color.GREEN, List.of(new Shop.Span(1, 2)), new Shop.Label("a"), rights, null);
        String shown = "Task(color=<Color.green: 'g'>, spans=[Span(start=1.0, page_count=2)], label={'text': 'a'}, "
                + "rights=<Right.READ|RUN: 5>, size=None)";
        Checks.equal(shop.task(task), new Shop.Tuple2<>(task, shown));
        Checks.equal(shop.show(task), shown);
        Checks.equal(task.spans().toString(), "[Span[start=1.0, page_count=2]]");
        var leaves = List.of(new Shop.Tree(null));
        Checks.equal(shop.trees(leaves), List.of(new Shop.Tree(leaves)));
        Checks.equal(shop.show(shop.forest()), "Forest(branches=[Forest(branches=None, name='inner')], name='outer')");
        Checks.equal(shop.forest(), new Shop.Tree(leaves));
        Checks.equal(shop.forest().hashCode(), new Shop.Tree(leaves).hashCode());
        Checks.equal(shop.forest().equals(new Shop.Tree(null)), false);
        Checks.equal(shop.show(shop.grove()), "Grove(branches=None)");
        Checks.equal(shop.show(shop.label()), "{'text': 'sale', 'color': 'red'}");
        Checks.fails(ClassCastException.class, "two of its items are equal", shop::tags);
        Checks.fails(ClassCastException.class, "two of its keys are equal", shop::stock);
        Shop.Tree measured = shop.measured();
        Checks.equal(List.of(shop.measure(measured), shop.measure(Zhit.Pending.of(measured).get())), List.of(-1L, -1L));
        measured.branches().get(0).branches().add(new Shop.Tree(null));
        Checks.equal(shop.measure(measured), 3L);
        Checks.equal(shop.grants().iterator().next(), Set.of(Shop.Right.WRITE));
        Checks.equal(shop.level(Shop.Level.LOW), Shop.Level.TOP);
        Checks.equal(shop.rights(1), Set.of(Shop.Right.READ));
        Checks.equal(shop.rights(3), Set.of(Shop.Right.READ, Shop.Right.WRITE));
        Checks.equal(shop.rights(0), Set.of());
        Checks.fails(ClassCastException.class, "no member for the bits 0x8", () -> shop.rights(9));
        var unnamed = new Zhit.Members<>(null, Shop.Mode.values(), "FAST", "SAFE", "ALL").flags(1, 6, 7); // As if no members were listed.
        Checks.fails(ClassCastException.class, "no member for the bits 0x8", () -> unnamed.convert(9L));
    }

    static void values(Shop shop) throws IOException {
        var noon = LocalTime.of(12, 0, 0, 5000);
        Checks.equal(shop.times(LocalDate.of(2026, 1, 1), noon, Duration.ofDays(1)), new Shop.Tuple2<>(LocalDate.of(2026, 1, 2).atTime(noon), noon));
        var repeated = ZonedDateTime.of(LocalDateTime.of(2026, 10, 25, 2, 30), ZoneId.of("Europe/Berlin")).withLaterOffsetAtOverlap();
        Checks.equal(shop.moment(repeated), new Shop.Tuple2<>(repeated, (double) repeated.toEpochSecond()));
        Checks.equal(shop.moment(repeated.toOffsetDateTime()).item1(), repeated.toOffsetDateTime());
        var others = shop.others(Map.of(1L, new BigDecimal("1.50")), Set.of(new UUID(0, 1)), List.of("/a/b"));
        Checks.equal(others, new Shop.Tuple2<>("({1: Decimal('1.50')}, {UUID('00000000-0000-0000-0000-000000000001')})", "/a"));
        Checks.equal(shop.power(62), 1L << 62);
        Checks.fails(ClassCastException.class, "cannot convert the result of power", () -> shop.power(63));
        Checks.fails(ClassCastException.class, "expected Long, got the double 0.5", () -> shop.power(-1));
        List<Long> pages = new ArrayList<>();
        shop.spans(3).forEach(span -> pages.add(span.pageCount()));
        Checks.equal(pages, List.of(0L, 1L, 2L));
        try (var spans = shop.spans(Long.MAX_VALUE)) {
            spans.iterator().next();
        }
        Checks.equal(shop.hasClosedSpans(), true);
    }

    static void options(Shop shop) throws IOException {
        Checks.equal(shop.join("a"), "a b c ().");
        Checks.equal(shop.join("a", new Shop.JoinOptions().c(null)), "a b None ().");
        Checks.equal(shop.join("a", new Shop.JoinOptions().end("!").b("B"), new Zhit.Control()), "a B c ()!");
        Checks.equal(shop.join("a", new Shop.JoinOptions().b("B").c("C").more("d", "e").end("!")), "a B C ('d', 'e')!");
        Checks.fails(IllegalArgumentException.class, "b is not set", () -> shop.join("a", new Shop.JoinOptions().c("C").more("d")));
    }

    static void handles(Shop shop) throws IOException {
        List<Shop.Shape> shapes = shop.shapes();
        var circle = (Shop.Circle) shapes.get(1);
        Checks.equal(shapes.get(0).size(), "m");
        Checks.equal(shapes.get(1).copy() instanceof Shop.Circle, true);
        Checks.equal(circle.copy().sizeInCircle(2), 4L);
        Checks.equal(circle.color(), Shop.Color.GREEN);
        Checks.equal(shop.kinds(shapes, new Shop.KindsOptions().last(circle)), List.of("Shape", "Circle", "Circle"));
        Checks.equal(circle.close_(), "closed");
        circle.close();
        Checks.fails(IllegalStateException.class, "it is closed", circle::color);
        Checks.fails(IllegalArgumentException.class, "cannot send argument shapes", () -> shop.kinds(List.of(new Shop.Shape() { })));
    }

    static void changes(Shop shop) throws IOException {
        Checks.equal(shop.mode(7), Set.of(Shop.Mode.FAST, Shop.Mode.SAFE)); // SAFE has grown.
        Checks.fails(ClassCastException.class, "no member for the bits 0x8", () -> shop.mode(9));
        Set<Shop.Mode> all = shop.mode(15);
        Checks.equal(List.of(all, shop.bits(all)), List.of(Set.of(Shop.Mode.FAST, Shop.Mode.SAFE), 15L));
        all.remove(Shop.Mode.SAFE);
        Checks.equal(shop.bits(all), 1L);
        Checks.equal(shop.rights(1), Set.of(Shop.Right.READ));
        Checks.fails(ClassCastException.class, "no member for the bits 0x2", () -> shop.rights(3));
        Checks.fails(ClassCastException.class, "WRITE is 4 instead of 2", () -> shop.rights(5));
        Checks.fails(ClassCastException.class, "WRITE is 4 instead of 2", () -> shop.grants().iterator().next());
        var task = new Shop.Task(Shop.Color.GREEN, List.of(), new Shop.Label(""), Set.of(Shop.Right.WRITE), null);
        Checks.fails(Zhit.Raised.class, "WRITE", () -> shop.show(task));
        Checks.equal(shop.subtract(5, 3), 2L);
        Checks.fails(Zhit.Raised.class, "has moved", () -> shop.divide(6, 3));
        Checks.fails(Zhit.Raised.class, "TypeError", () -> shop.negate(1));
        Checks.fails(Zhit.Raised.class, "AttributeError", shop::total);
        Checks.fails(ClassCastException.class, "expected no result", shop::export);
        Checks.fails(ClassCastException.class, "expected no result", shop::tidy);
        shop.reset();
        Checks.equal(shop.name(), null);
        Checks.fails(ClassCastException.class, "cannot convert the result of power", () -> shop.power(1));
        Checks.fails(ClassCastException.class, "it has no field text", shop::label);
        Checks.fails(ClassCastException.class, "has no member green", () -> shop.level(Shop.Level.LOW));
        Checks.fails(ClassCastException.class, "3 items instead of 2", () -> shop.task(null));
    }

    static void later(Zhit.Builder builder) throws IOException {
        List<Zhit.Pending<?>> results = Shop.later(builder, shop -> {
            Shop.LaterCircle circle = shop.circle().copy();
            Zhit.Pending<Long> size = circle.sizeInCircle(4);
            Checks.fails(IllegalStateException.class, "no reply yet", size::get);
            var kinds = shop.kinds(List.of(circle), new Shop.LaterShopKindsOptions().last(circle));
            return List.of(shop.name(), size, circle.color(), kinds, shop.divide(6, 3), shop.join("a"));
        }, "corner");
        List<Object> values = new ArrayList<>();
        results.forEach(result -> values.add(result.get()));
        Checks.equal(values, List.of("corner", 8L, Shop.Color.GREEN, List.of("Circle", "Circle"), 2L, "a b c ()."));
    }

    static void resultsAreArguments(Zhit.Builder builder) throws IOException {
        List<Zhit.Pending<?>> results = Shop.later(builder, shop -> {
            Zhit.Pending<Long> eight = shop.power(3);
            Zhit.Pending<String> name = shop.name();
            var spans = Zhit.Pending.list(List.of(Shop.Span.later(eight.as(Double.class), eight)));
            var task = Shop.Task.later(shop.circle().color(), spans, Shop.Label.later(name), shop.rights(5), Zhit.Pending.of(null));
            var prices = Zhit.Pending.map(Map.of(eight, Zhit.Pending.of(BigDecimal.ONE)));
            var ids = Zhit.Pending.set(List.of(Zhit.Pending.of(new UUID(0, 1))));
            var paths = Zhit.Pending.list(List.of(Zhit.Pending.of("a/b")));
            for (Object placeholder : List.of(eight, spans, task, shop.circle())) {
                Checks.fails(IllegalStateException.class, "as text", placeholder::toString);
            }
            return List.of(shop.subtract(eight, Zhit.Pending.of(1L)), shop.join(name, new Shop.JoinOptions().b(name).c(null).more(eight)),
                    shop.join(null), shop.kinds(shop.shapes()), shop.kinds(Zhit.Pending.list(List.of(Shop.Circle.later(shop.circle())))),
                    shop.show(shop.task(task)).as(String.class), shop.others(prices, ids, paths), spans, eight.as(Double.class));
        }, "n");
        Checks.equal(results.get(0).get(), 7L);
        Checks.equal(List.of(results.get(1).get(), results.get(2).get()), List.of("n n None (8,).", "None b c ()."));
        Checks.equal(results.get(3).get(), List.of("Shape", "Circle", "NoneType"));
        Checks.equal(results.get(4).get(), List.of("Circle", "NoneType"));
        String shown = "(Task(color=<Color.green: 'g'>, spans=[Span(start=8, page_count=8)], label={'text': 'n'}, rights=<Right.READ|RUN: 5>";
        Checks.equal(((String) results.get(5).get()).substring(0, shown.length()), shown);
        Checks.equal(results.get(6).get(), new Shop.Tuple2<>("({8: Decimal('1')}, {UUID('00000000-0000-0000-0000-000000000001')})", "a"));
        Checks.equal(results.get(7).get(), List.of(new Shop.Span(8, 8)));
        Checks.equal(results.get(8).get(), 8.0);
    }

    static void session(String address) throws IOException {
        String key;
        String circle;
        String shape;
        try (var hit = Zhit.builder(address).ttl(Duration.ofMinutes(1)).connect()) {
            circle = Shop.of(hit).circle().saveHandle();
            shape = Shop.of(hit).shapes().get(0).saveHandle();
            key = hit.key;
        }
        try (var hit = Zhit.builder(address).hit(key).connect()) {
            Shop shop = Shop.of(hit);
            Checks.fails(ClassCastException.class, "expected Circle", () -> shop.restoreCircle(shape));
            Checks.equal(shop.restoreCircle(circle).sizeInCircle(1), 2L);
            Checks.equal(shop.kinds(List.of(shop.restoreShape(circle), shop.restoreShape(shape))), List.of("Circle", "Shape", "NoneType"));
        }
    }
}
