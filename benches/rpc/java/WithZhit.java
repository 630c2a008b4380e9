import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;

/** The client of zhit. Its argument is the address, and tls.py writes the files for TLS. */
record WithZhit(Zhit hit, Zhit.Handle cart) implements Loads.Cart {
    public static void main(String[] arguments) throws Exception {
        String address = arguments[0];
        boolean isTls = address.startsWith("tls://");
        Loads.serve(() -> {
            Zhit hit = isTls ? Zhit.builder(address).certificate("client.pem").ca("ca.pem").connect() : Zhit.connect(address);
            return new WithZhit(hit, hit.call(Zhit.Handle.class, "cart"));
        });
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
