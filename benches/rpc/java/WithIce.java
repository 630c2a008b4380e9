import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** The client of Ice. Its arguments are the proxies. */
record WithIce(Shop.CartPrx cart) implements Loads.Cart {
    /** Ice has no streams, so the calls for this many pieces overlap. */
    private static final int WINDOW = 5;

    public static void main(String[] arguments) throws Exception {
        var ice = com.zeroc.Ice.Util.initialize(new String[] {"--Ice.MessageSizeMax=0"});
        Loads.serve(Arrays.stream(arguments).map(ice::stringToProxy).map(Shop.CartsPrx::checkedCast).map(Server::new).toArray(Server[]::new));
    }

    private record Server(Shop.CartsPrx carts) implements Loads.Server {
        @Override public Loads.Cart open() {
            return new WithIce(carts.open());
        }

        @Override public double together() {
            Shop.CartPrx cart = carts.open();
            CompletableFuture<Double> sum = null;
            for (int call = 0; call < Loads.CALLS; call++) {
                sum = cart.putAsync("tea", 4, 0.25);
            }
            cart.close();
            return sum.join();
        }
    }

    @Override public double put(String title, int amount, double price) {
        return cart.put(title, amount, price);
    }

    @Override public List<Loads.Article> catalog() {
        return Arrays.stream(cart.catalog()).map(one -> new Loads.Article(one.number, one.title, one.price, one.available)).toList();
    }

    @Override public double[] halve(double[] values) {
        return cart.halve(values);
    }

    @Override public ByteBuffer echo(byte[] body) {
        return ByteBuffer.wrap(cart.echo(body));
    }

    @Override public long upload(InputStream source) throws IOException {
        var calls = new ArrayDeque<CompletableFuture<Long>>();
        byte[] piece = new byte[Loads.PIECE_BYTES];
        while (source.read(piece) == piece.length) {
            calls.add(cart.storeAsync(piece));
            if (calls.size() == WINDOW) {
                calls.pop().join();
            }
        }
        return calls.getLast().join();
    }

    @Override public void download(long size, OutputStream target) throws IOException {
        var calls = new ArrayDeque<CompletableFuture<byte[]>>();
        for (long asked = 0; asked < size; asked += Loads.PIECE_BYTES) {
            calls.add(cart.fetchAsync());
            if (calls.size() == WINDOW) {
                target.write(calls.pop().join());
            }
        }
        for (var call : calls) {
            target.write(call.join());
        }
    }

    @Override public void close() {
        cart.close();
    }
}
