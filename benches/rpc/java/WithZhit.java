import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;

/** The client of zhit. Its arguments are the addresses, and tls.py writes the files for TLS. */
record WithZhit(Zhit hit, Zhit.Handle cart) implements Loads.Cart {
    public static void main(String[] arguments) throws Exception {
        Loads.serve(Arrays.stream(arguments).map(Server::new).toArray(Server[]::new));
    }

    private record Server(String address) implements Loads.Server {
        @Override public Loads.Cart open() throws IOException {
            Zhit hit = builder().connect();
            return new WithZhit(hit, hit.call(Zhit.Handle.class, "cart"));
        }

        @Override public double together() throws IOException {
            return builder().later(shop -> {
                Zhit.Later cart = shop.call("cart");
                Zhit.Later sum = null;
                for (int call = 0; call < Loads.CALLS; call++) {
                    sum = cart.call("put", "tea", 4, 0.25);
                }
                return sum;
            }).get(double.class);
        }

        /** Without keepConnection, the client would take delay.py for a load balancer. */
        private Zhit.Builder builder() {
            var builder = Zhit.builder(address);
            return address.startsWith("tls://") ? builder.certificate("client.pem").ca("ca.pem").keepConnection(true) : builder;
        }
    }

    @Override public double put(String title, int amount, double price) throws IOException {
        return cart.call(double.class, "put", title, amount, price);
    }

    @Override public List<Loads.Article> catalog() throws IOException {
        return Arrays.asList(cart.call(Loads.Article[].class, "catalog"));
    }

    @Override public double[] halve(double[] values) throws IOException {
        return cart.call(double[].class, "halve", values);
    }

    @Override public ByteBuffer echo(byte[] body) throws IOException {
        return ByteBuffer.wrap(cart.call(byte[].class, "echo", body));
    }

    @Override public long upload(InputStream source) throws IOException {
        return cart.call(long.class, "upload", source);
    }

    @Override public void download(long size, OutputStream target) throws IOException {
        cart.call("download", size, new Zhit.Into(target));
    }

    @Override public void close() throws IOException {
        hit.close();
    }
}
