import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.TimeoutException;

/** One scene of libraries/test_closing_in_java_and_node.py: java -ea Closing SCENE ADDRESS. */
final class Closing {
    private static String address;

    public static void main(String[] words) throws Exception {
        address = words[1];
        switch (words[0]) {
            case "outside":
                refuses(Zhit.connect(address));
                break;
            case "last-outside":
                refuses(resume("pay"));
                break;
            case "last-in-block":
                Zhit last = resume("pay");
                last.with(() -> last.call("pay"));
                break;
            case "last-without-call":
                resume("pay").with(() -> { });
                break;
            case "last-throws":
                Retries.thrown(TimeoutException.class, () -> resume("pay").with(Closing::giveUp));
                break;
            case "cancelled":
                cancelledBeforeItWasSent();
                break;
            case "report":
                closeFails();
                break;
            case "program":
                programFails();
                break;
            case "stuck-program":
                Zhit stuck = Zhit.builder(address).deadline(Duration.ofSeconds(5)).connect();
                stuck.ask(bytes("linger"));
                assert closing(Zhit.Lost.class, stuck).reason.contains("deadline");
                break;
            default:
                throw new IllegalArgumentException(words[0]);
        }
        System.out.println("done");
    }

    /** Begins a session with this call, and returns its last Hit. */
    private static Zhit resume(String method) throws IOException {
        String key;
        try (var first = Zhit.builder(address).ttl("10m").connect()) {
            first.call(method);
            key = first.key;
        }
        return Zhit.builder(address).hit(key).connect();
    }

    private static void refuses(Zhit hit) throws IOException {
        try (hit) {
            assert Retries.thrown(IllegalStateException.class, () -> hit.call("pay")).getMessage().contains("hit.with");
        }
    }

    private static Object giveUp() throws TimeoutException {
        throw new TimeoutException();
    }

    private static void cancelledBeforeItWasSent() throws IOException {
        var control = new Zhit.Control();
        Zhit hit = Zhit.connect(address);
        Zhit.Lost lost = Retries.thrown(Zhit.Lost.class, () -> hit.with(() -> {
            hit.call("pay", control);
            control.cancel();
            return Retries.thrown(Zhit.Failed.class, () -> hit.call("pay", control));
        }));
        assert lost.reason.startsWith("cannot commit") : lost;
    }

    private static void closeFails() throws IOException {
        for (Zhit hit : new Zhit[] {resume("add"), Zhit.connect(address)}) {
            hit.call("add");
            assert closing(Zhit.Raised.class, hit).is("OSError");
        }
        TimeoutException own = Retries.thrown(TimeoutException.class, () -> {
            try (var hit = Zhit.connect(address)) {
                hit.call("add");
                return giveUp();
            }
        });
        assert ((Zhit.Raised) own.getSuppressed()[0]).is("OSError");
    }

    private static void programFails() throws IOException {
        try (var hit = Zhit.connect(address)) {
            hit.ask(bytes("succeed"));
        }
        Zhit failing = Zhit.connect(address);
        failing.ask(bytes("fail"));
        assert closing(Zhit.Failed.class, failing).code != 0;
        failing.close();

        TimeoutException own = Retries.thrown(TimeoutException.class, () -> {
            try (var hit = Zhit.connect(address)) {
                hit.ask(bytes("fail"));
                return giveUp();
            }
        });
        assert own.getSuppressed()[0] instanceof Zhit.Failed;
    }

    private static <T> T closing(Class<T> type, Zhit hit) {
        return Retries.thrown(type, () -> {
            hit.close();
            return null;
        });
    }

    private static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }
}
