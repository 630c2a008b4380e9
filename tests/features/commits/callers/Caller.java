import java.io.IOException;
import java.util.Arrays;

/** The Java caller of test_endings.py. */
final class Caller {
    private Caller() {
    }

    public static void main(String[] arguments) throws IOException {
        for (String scene : Arrays.copyOfRange(arguments, 1, arguments.length)) {
            System.out.println(outcome(arguments[0], scene.split(",")));
        }
    }

    private static String outcome(String timeout, String[] scene) throws IOException {
        try {
            run(Zhit.builder(scene[0]).label(scene[1]), scene[2], scene[3], timeout);
            return "ok";
        } catch (ArithmeticException error) {
            return "own error";
        } catch (Zhit.Raised error) {
            return error.name;
        } catch (Zhit.Failed error) {
            return "Failed " + error.code;
        } catch (Zhit.Lost error) {
            return "Lost";
        } catch (IllegalStateException error) {
            return error.getMessage().matches(".*(hit.|use )with.*") ? "refused" : error.toString();
        }
    }

    private static void run(Zhit.Builder builder, String place, String ending, String timeout) throws IOException {
        String receipt = null;
        if (place.startsWith("session") || place.equals("ttl-block")) {
            try (Zhit first = builder.ttl("10m").connect()) {
                first.call("pay");
                builder.ttl((String) null).hit(first.key);
                if (ending.equals("restore") || ending.equals("gone")) {
                    receipt = first.call(Zhit.Handle.class, "receipt").save();
                }
            }
        }
        if (ending.equals("gone")) {
            restore(builder, receipt);
        }
        if (receipt != null) {
            restore(builder, receipt);
        } else if (place.equals("ttl-block")) {
            try {
                play(builder.ttl("10m"), place, ending);
            } finally {
                play(builder.ttl((String) null), "session-block", "no-call");
            }
        } else {
            play(builder.timeout(ending.equals("timeout") ? timeout : null), place, ending);
        }
    }

    private static void restore(Zhit.Builder builder, String receipt) throws IOException {
        try (Zhit hit = builder.connect()) {
            hit.restore(receipt);
        }
    }

    private static void play(Zhit.Builder builder, String place, String ending) throws IOException {
        try (Zhit hit = builder.connect()) {
            if (place.endsWith("block")) {
                hit.with(() -> work(hit, ending));
                return;
            }
            if (place.equals("opened")) {
                hit.open();
            }
            work(hit, ending);
        }
    }

    private static void work(Zhit hit, String ending) throws IOException {
        if (ending.equals("no-call")) {
            return;
        }
        hit.call("pay");
        if (ending.equals("throw")) {
            throw new ArithmeticException();
        }
        if (ending.equals("fail") || ending.equals("crash")) {
            hit.call(ending);
        }
        if (ending.equals("timeout") || ending.equals("cancel")) {
            var control = new Zhit.Control();
            if (ending.equals("cancel")) {
                control.onProgress((done, total, text) -> control.cancel());
            }
            try {
                hit.call("hang", control);
            } catch (Zhit.Failed ignored) {
                // The block goes on to its normal end.
            }
        }
    }
}
