import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeoutException;

/** What `later` sends to a mock listener, and how it takes each kind of reply: java -ea Plans. */
final class Plans {
    private static final String ACCEPT = "\"accept\":[\"ndarray\",\"columns\"]";
    private static final String NULL = piece("{\"value\":null}\n");
    private static final String SEVEN = piece("{\"value\":7}\n");

    public static void main(String[] words) throws Exception {
        theBlockTravelsAsOneRequest();
        aRefusedBlockNeverConnects();
        anErrorKeepsEarlierResults();
        withoutAFinalReplyNoResultIsReadable();
        anOlderServerNeedsAnUpgrade();
        System.out.println("done");
    }

    private static void theBlockTravelsAsOneRequest() throws Exception {
        String handle = piece("{\"value\":{\"$\":\"handle\",\"v\":1,\"class\":\"native:Cart\"}}\n");
        String bytes = piece("{\"value\":{\"$\":\"bytes\",\"v\":0},\"buffers\":[2]}\nok");
        try (var mock = new Mock(Mock.frame('E', NULL + handle + bytes + "{\"value\":null,\"ran\":3}\n"))) {
            List<Zhit.Later> results = mock.builder().later(shop -> {
                byte[] item = {'t', 'e', 'a'};
                var cart = shop.call("cart");
                var put = cart.call("put", item, Zhit.named("like", cart), Zhit.names("item"));
                item[0] = 's';
                assert missing(put).contains("no reply yet");
                assert Retries.thrown(IllegalStateException.class, () -> cart.call("note", "put " + put)).getMessage().contains("as text");
                return List.of(cart, put);
            }, 5);
            String open = "{\"do\":\"open\",\"args\":[5]}\n";
            String cart = "{\"method\":\"cart\"," + ACCEPT + ",\"args\":[]}\n";
            String put = "{\"method\":\"put\",\"of\":1," + ACCEPT + ",\"args\":[{\"$\":\"bytes\",\"v\":0}],"
                    + "\"kwargs\":{\"like\":{\"$\":\"result\",\"v\":1}},\"names\":[\"item\"],\"buffers\":[3]}\ntea";
            String line = "{\"do\":\"all\",\"buffers\":[" + open.length() + "," + cart.length() + "," + put.length() + "]}\n";
            assert mock.request().equals(line + open + cart + put) : mock.request();
            assert results.get(1).toString().endsWith("the result of put");
            assert results.get(1).get(byte[].class)[1] == 'k';
            Retries.thrown(ClassCastException.class, () -> results.get(1).get(int.class));
            Retries.thrown(IllegalStateException.class, () -> results.get(0).call("put"));
            Retries.thrown(IllegalStateException.class, () -> results.get(0).get(Zhit.Handle.class).call("put"));
            Retries.thrown(IllegalArgumentException.class, () -> Zhit.builder("missing.sock").later(shop -> shop.call("pay", results.get(0))));
        }
    }

    private static void aRefusedBlockNeverConnects() {
        Zhit.Builder nowhere = Zhit.builder("missing.sock");
        Object stream = InputStream.nullInputStream();
        for (Object special : List.of(stream, Zhit.named("file", stream), new Zhit.Into(OutputStream.nullOutputStream()), new Zhit.Control())) {
            Retries.thrown(IllegalArgumentException.class, () -> nowhere.later(shop -> shop.call("put", special)));
            Retries.thrown(IllegalArgumentException.class, () -> nowhere.later(shop -> 1, special));
        }
        Retries.thrown(IllegalArgumentException.class, () -> nowhere.later(shop -> shop.call("put", shop)));
        Retries.thrown(IllegalStateException.class, () -> Zhit.builder("missing.sock").ttl("1m").later(shop -> 1));
        Retries.thrown(IllegalStateException.class, () -> Zhit.builder("missing.sock").hit("key").later(shop -> 1));
        var tooLong = Retries.thrown(IllegalArgumentException.class, () -> nowhere.later(shop -> {
            for (int number = 0; number <= 1_000_000; number++) {
                shop.call("put");
            }
            return 1;
        }));
        assert tooLong.getMessage().contains("the block has 1000000 calls");
        List<Zhit.Later> made = new ArrayList<>();
        var own = new TimeoutException();
        assert Retries.thrown(TimeoutException.class, () -> nowhere.later(shop -> {
            made.add(shop.call("cart"));
            throw own;
        })) == own;
        Retries.thrown(IOException.class, () -> nowhere.later(shop -> made.add(shop.call("cart"))));
        assert missing(made.get(0)).endsWith("did not run") && missing(made.get(1)).endsWith("did not run");
    }

    private static void anErrorKeepsEarlierResults() throws Exception {
        List<Zhit.Later> made = new ArrayList<>();
        String failed = NULL + SEVEN + piece(error("KeyError", ""));
        Zhit.Raised raised = fails(Zhit.Raised.class, made, Mock.frame('E', failed + error("OSError", ",\"ran\":3")));
        assert raised.is("KeyError") && ((Zhit.Raised) raised.getSuppressed()[0]).is("OSError");
        assert made.get(0).get(int.class) == 7 && missing(made.get(1)).endsWith("has failed") && missing(made.get(2)).endsWith("did not run");
        assert Retries.thrown(IllegalStateException.class, made.get(2)::get).getCause() == raised;

        assert fails(Zhit.Raised.class, made, Mock.frame('E', NULL + SEVEN.repeat(3) + error("OSError", ",\"ran\":4"))).is("OSError");
        assert made.get(2).get().equals(7L);
    }

    private static void withoutAFinalReplyNoResultIsReadable() throws Exception {
        List<Zhit.Later> made = new ArrayList<>();
        byte[] begun = Mock.frame('D', NULL + SEVEN);
        fails(Zhit.Failed.class, made, begun, ByteBuffer.allocate(9).put((byte) 'F').putInt(4).putInt(124).array());
        assert made.stream().allMatch(call -> missing(call).contains("may have run"));
        fails(Zhit.Lost.class, made, begun);
        assert made.stream().allMatch(call -> missing(call).contains("may have run"));
        fails(Zhit.Busy.class, made, ByteBuffer.allocate(25).put((byte) 'X').putInt(20).putInt(5).array());
        assert made.stream().allMatch(call -> missing(call).endsWith("did not run"));
        fails(Zhit.Lost.class, made, ByteBuffer.allocate(25).put((byte) 'X').putInt(20).putInt(7).array());
        assert made.stream().allMatch(call -> missing(call).endsWith("did not run"));
        for (String invalid : List.of(SEVEN.repeat(2) + "{\"value\":null,\"ran\":2}\n", SEVEN.repeat(4) + "{\"value\":null,\"ran\":3}\n",
                SEVEN.repeat(5) + "{\"value\":null,\"ran\":5}\n", SEVEN.repeat(4) + "{\"value\":null}\n",
                piece(error("KeyError", "")) + SEVEN + "{\"value\":null,\"ran\":2}\n")) {
            fails(ProtocolException.class, made, Mock.frame('E', invalid));
            assert made.stream().allMatch(call -> missing(call).contains("may have run")) : invalid;
        }
    }

    private static void anOlderServerNeedsAnUpgrade() throws Exception {
        List<Zhit.Later> made = new ArrayList<>();
        String message = fails(Zhit.Raised.class, made, Mock.frame('E', error("ValueError", ""))).message;
        assert message.contains("upgrade its library") && message.contains("no tea") : message;
        assert missing(made.get(0)).endsWith("did not run");
    }

    /** Runs a block of three calls, which must throw, and leaves their placeholders in `made`. */
    private static <T> T fails(Class<T> type, List<Zhit.Later> made, byte[]... frames) throws IOException {
        made.clear();
        try (var mock = new Mock(frames)) {
            return Retries.thrown(type, () -> mock.builder().later(shop -> made.addAll(List.of(shop.call("a"), shop.call("b"), shop.call("c")))));
        }
    }

    static String missing(Zhit.Later call) {
        return Retries.thrown(IllegalStateException.class, call::get).getMessage();
    }

    private static String piece(String reply) {
        return "{\"piece\":" + reply.length() + "}\n" + reply;
    }

    private static String error(String name, String more) {
        return "{\"error\":{\"classes\":[\"builtins:" + name + "\"],\"message\":\"no tea\",\"traceback\":\"\"}" + more + "}\n";
    }
}
