import java.io.IOException;
import java.nio.charset.StandardCharsets;

/** Sends requests in one Hit and prints the replies: `Command ADDRESSES REQUEST...`. For TLS, set ZHIT_CERTIFICATE and ZHIT_CA. */
final class Command {
    public static void main(String[] words) throws IOException {
        try (var hit = Zhit.builder(words[0]).certificate(System.getenv("ZHIT_CERTIFICATE")).ca(System.getenv("ZHIT_CA")).connect()) {
            for (int i = 1; i < words.length; i++) {
                System.out.write(hit.ask(words[i].getBytes(StandardCharsets.UTF_8)));
                System.out.println();
            }
        }
    }
}
