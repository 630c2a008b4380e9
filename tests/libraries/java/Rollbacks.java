import java.io.IOException;

/** A page of test_calls.py: java Rollbacks ADDRESS. The listener has one slot, with the class Orders. */
final class Rollbacks {
    public static void main(String[] words) throws IOException {
        Zhit.connect(words[0]).open().close();
        Object outcomes = null;
        for (int page = 0; page < 3; page++) {
            try (var hit = Zhit.connect(words[0])) {
                outcomes = hit.call("earlier");
            }
        }
        System.out.println(outcomes);
    }
}
