import java.io.IOException;

/** Runs three blocks on a kept connection, for test_kept_connections.py: java -ea Quits ADDRESS. */
final class Quits {
    public static void main(String[] words) throws IOException {
        for (int number : new int[] {1, 2, 3}) {
            Zhit.Later echo = Zhit.builder(words[0]).keepConnection(true).later(shop -> shop.call("echo", number));
            assert echo.get(int.class) == number;
        }
    }
}
