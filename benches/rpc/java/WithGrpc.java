import com.google.protobuf.UnsafeByteOperations;
import io.grpc.netty.NettyChannelBuilder;
import io.grpc.stub.ClientCallStreamObserver;
import io.grpc.stub.ClientResponseObserver;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import wire.CartsGrpc;
import wire.Messages;

/** The client of gRPC. Its argument is the address. */
record WithGrpc(CartsGrpc.CartsBlockingStub carts, Messages.Key key) implements Loads.Cart {
    public static void main(String[] arguments) throws Exception {
        String[] address = arguments[0].split(":");
        var channel = NettyChannelBuilder.forAddress(new java.net.InetSocketAddress(address[0], Integer.parseInt(address[1])));
        var carts = CartsGrpc.newBlockingStub(channel.usePlaintext().directExecutor().maxInboundMessageSize(Integer.MAX_VALUE).build());
        Loads.serve(() -> new WithGrpc(carts, carts.open(Messages.Nothing.getDefaultInstance())));
    }

    @Override public double put(String title, int amount, double price) {
        return carts.put(Messages.Order.newBuilder().setCart(key.getCart()).setTitle(title).setAmount(amount).setPrice(price).build())
            .getSum();
    }

    @Override public List<Loads.Article> catalog() {
        return carts.catalog(key).getArticlesList().stream()
            .map(one -> new Loads.Article(one.getNumber(), one.getTitle(), one.getPrice(), one.getAvailable())).toList();
    }

    @Override public double[] halve(double[] values) {
        var request = Messages.Numbers.newBuilder().setCart(key.getCart());
        Arrays.stream(values).forEach(request::addValues);
        var reply = carts.halve(request.build());
        double[] halves = new double[reply.getValuesCount()];
        Arrays.setAll(halves, reply::getValues);
        return halves;
    }

    @Override public ByteBuffer echo(byte[] body) {
        return carts.echo(wrap(body)).getContent().asReadOnlyByteBuffer();
    }

    @Override public long upload(InputStream source) throws IOException {
        var upload = new Upload(new Semaphore(0), new CompletableFuture<>());
        var pieces = (ClientCallStreamObserver<Messages.Body>) CartsGrpc.newStub(carts.getChannel()).upload(upload);
        for (byte[] piece = new byte[Loads.PIECE_BYTES]; source.read(piece) == piece.length; piece = new byte[piece.length]) {
            while (!pieces.isReady() && !upload.size.isDone()) {
                upload.changes.acquireUninterruptibly();
            }
            pieces.onNext(wrap(piece));
        }
        pieces.onCompleted();
        return upload.size.join();
    }

    @Override public void download(long size, OutputStream target) throws IOException {
        var pieces = carts.download(Messages.Size.newBuilder().setCart(key.getCart()).setSize(size).build());
        while (pieces.hasNext()) {
            pieces.next().getContent().writeTo(target);
        }
    }

    @Override public void close() {
        carts.close(key);
    }

    private Messages.Body wrap(byte[] bytes) {
        return Messages.Body.newBuilder().setCart(key.getCart()).setContent(UnsafeByteOperations.unsafeWrap(bytes)).build();
    }

    /** Wakes the sender when gRPC has room. Without flow control, the whole upload would wait in memory. */
    private record Upload(Semaphore changes, CompletableFuture<Long> size) implements ClientResponseObserver<Messages.Body, Messages.Size> {
        @Override public void beforeStart(ClientCallStreamObserver<Messages.Body> pieces) {
            pieces.setOnReadyHandler(changes::release);
        }

        @Override public void onNext(Messages.Size reply) {
            size.complete(reply.getSize());
        }

        @Override public void onError(Throwable error) {
            size.completeExceptionally(error);
            changes.release();
        }

        @Override public void onCompleted() {
            changes.release();
        }
    }
}
