/**
 * Sends requests from the command line, and prints their replies. For TLS, set {@code ZHIT_CERTIFICATE} and {@code ZHIT_CA}.
 *
 * @param words the addresses, and then the requests
 * @throws IOException if a request has no reply
 */
public static void main(String[] words) throws IOException {
    if (words.length == 0) {
        throw new IllegalArgumentException("usage: java Zhit.java ADDRESSES REQUEST...");
    }
    try (Zhit hit = builder(words[0]).certificate(System.getenv("ZHIT_CERTIFICATE")).ca(System.getenv("ZHIT_CA")).connect()) {
        for (int i = 1; i < words.length; i++) {
            System.out.write(hit.ask(words[i].getBytes(StandardCharsets.UTF_8)));
            System.out.println();
        }
    }
}
