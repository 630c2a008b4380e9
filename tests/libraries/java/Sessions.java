import java.io.IOException;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.util.List;

/** Handles in the sessions of a shop of test_shops.py: java -ea Sessions ADDRESS. The shop has three slots. */
final class Sessions {
    public static void main(String[] words) throws Exception {
        String address = words[0];
        String key;
        String saved;
        Zhit.Handle cart;
        try (var hit = Zhit.builder(address).ttl("10m").connect()) {
            cart = hit.call(Zhit.Handle.class, "cart");
            cart.call("put", new double[] {7});
            key = hit.key;
            saved = cart.save();
        }
        var digest = new BigInteger(1, MessageDigest.getInstance("SHA-256").digest(key.getBytes(StandardCharsets.UTF_8)));
        assert saved.matches(String.format("%064x", digest).substring(0, 32) + "\\.\\d+\\.\\w+:Cart") : saved;
        otherHitsRefuse(address, cart, saved);
        for (int visit = 1; visit <= 2; visit++) { // Closing a web request releases nothing.
            try (var hit = Zhit.builder(address).hit(key).ttl("10m").connect()) {
                assert hit.restore(saved).call(int.class, "count") == 1 && hit.restore(saved).save().equals(saved);
                assert hit.call(double.class, "total", cart) == 7 && hit.call(double.class, "total", hit.restore(saved)) == 7;
                for (String malformed : List.of("", key, saved.substring(1), saved.replaceFirst("\\.", ".-"))) {
                    assert !Retries.thrown(IllegalArgumentException.class, () -> hit.restore(malformed)).getMessage().contains(key);
                }
            }
        }
        try (var hit = Zhit.builder(address).hit(key).ttl("10m").connect()) {
            Zhit.Handle restored = hit.restore(saved);
            restored.close();
            Retries.thrown(IllegalStateException.class, restored::save);
        }
        try (var hit = Zhit.builder(address).hit(key).connect()) {
            Retries.thrown(Zhit.Raised.class, () -> hit.restore(saved).call("count"));
        }
        System.out.println("done");
    }

    private static void otherHitsRefuse(String address, Zhit.Handle cart, String saved) throws IOException {
        try (var plain = Zhit.connect(address); var session = Zhit.builder(address).ttl("10m").connect()) {
            for (Zhit hit : List.of(plain, session)) {
                Retries.thrown(IllegalArgumentException.class, () -> hit.restore(saved));
                hit.call("cart"); // It may have the same number.
                Retries.thrown(IllegalArgumentException.class, () -> hit.restore(saved));
                Retries.thrown(IllegalArgumentException.class, () -> hit.call("total", cart));
            }
            Retries.thrown(IllegalStateException.class, () -> plain.call(Zhit.Handle.class, "cart").save());
        }
    }
}
