import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** Runs `later` against a shop of test_shops.py: java -ea Blocks class|native ADDRESS. The shop appends each ending to the file "endings". */
final class Blocks {
    private static final Path ENDINGS = Path.of("endings");

    private static String address;
    private static boolean isClass;

    public static void main(String[] words) throws Exception {
        isClass = words[0].equals("class");
        address = words[1];
        placeholdersActAsHandles();
        for (String method : List.of("refuse", "crash", "hang")) {
            nothingCommitsAfter(method);
        }
        aResultThatIsNoHandleCannotBeCalled();
        aBlockThatThrowsSendsNothing();
        System.out.println("done");
    }

    private static Zhit.Builder builder() throws IOException {
        Files.writeString(ENDINGS, "");
        return Zhit.builder(address).certificate("own.pem").ca("ca.pem");
    }

    private static void placeholdersActAsHandles() throws IOException {
        for (int items : new int[] {1, 100_000, 1}) { // The long request needs a thread, and the last one follows it on its connection.
            List<Zhit.Later> totals = builder().later(shop -> {
                var cart = shop.call("cart");
                var prices = new double[items];
                prices[items - 1] = 0.25;
                var first = cart.call("put", prices, Zhit.names("prices"));
                prices[items - 1] = 2;
                cart.call("put", prices);
                return List.of(first, shop.call("total", Zhit.named("cart", cart)));
            });
            assert totals.get(0).get(double.class) == 0.25 && totals.get(1).get(double.class) == 2.25;
            assert Files.readString(ENDINGS).equals(isClass ? "commit" : "destroyed");
        }
    }

    private static void nothingCommitsAfter(String method) throws IOException {
        List<Zhit.Later> made = new ArrayList<>();
        Zhit.Builder builder = builder().timeout(method.equals("hang") ? "1s" : null);
        Zhit.ZhitException error = Retries.thrown(Zhit.ZhitException.class, () -> builder.later(shop -> {
            var cart = shop.call("cart");
            return made.addAll(List.of(cart.call("put", new double[] {1}), shop.call(method), cart.call("put", new double[] {1})));
        }));
        if (method.equals("refuse")) {
            assert ((Zhit.Raised) error).is("KeyError") && made.get(0).get(double.class) == 1;
            assert Plans.missing(made.get(2)).endsWith("did not run") && Files.readString(ENDINGS).equals(isClass ? "rollback" : "destroyed");
            return;
        }
        assert method.equals("crash") ? error instanceof Zhit.Lost : error.code == 124 : error;
        assert made.stream().allMatch(call -> Plans.missing(call).contains("may have run"));
        Files.writeString(Path.of("release"), "");
        Retries.thrown(Zhit.Raised.class, () -> builder.timeout("30s").later(shop -> shop.call("refuse"))); // It waits for the only slot.
        Files.delete(Path.of("release"));
        assert !Files.readString(ENDINGS).contains("commit");
    }

    private static void aResultThatIsNoHandleCannotBeCalled() {
        assert Retries.thrown(Zhit.Raised.class, () -> builder().later(shop -> shop.call("total", shop.call("cart")).call("put"))).is("TypeError");
    }

    private static void aBlockThatThrowsSendsNothing() throws IOException {
        Retries.thrown(ArithmeticException.class, () -> builder().later(shop -> {
            shop.call("cart");
            throw new ArithmeticException();
        }));
        assert Files.readString(ENDINGS).isEmpty();
    }
}
