import java.util.List;

/** What the option `trace` sends to a mock listener: java -ea Traces. */
final class Traces {
    private static final String ID = "4bf92f3577b34da6a3ce929d0e0e4736";
    private static final String PARENT = "00-" + ID + "-00f067aa0ba902b7-01";

    public static void main(String[] words) throws Exception {
        for (String trace : List.of(ID, PARENT)) {
            String key = trace.equals(ID) ? "" : "\"traceparent\":\"" + PARENT + "\",";
            try (var mock = new Mock(Mock.frame('W', "\0".repeat(8)), Mock.frame('E', "{\"value\":7}\n"));
                    var hit = mock.builder().trace(PARENT).trace(trace).connect()) {
                assert hit.call(int.class, "count") == 7;
                assert mock.request().startsWith("trace=" + ID + "{\"do\":\"call\"," + key + "\"method\"") : mock.request();
            }
            try (var mock = new Mock()) {
                Retries.thrown(Zhit.Lost.class, () -> mock.builder().trace(trace).later(shop -> 1));
                assert mock.request().startsWith("trace=" + ID + "{\"do\":\"all\"," + key + "\"buffers\"") : mock.request();
            }
        }
        try (var mock = new Mock(); var hit = mock.builder().trace(PARENT).trace(null).connect()) {
            Retries.thrown(Zhit.Lost.class, () -> hit.call("count"));
            assert !mock.request().contains("trace");
        }
        for (String malformed : List.of("", ID + "0", ID + "\nttl=1h", PARENT + "\"")) {
            Retries.thrown(IllegalArgumentException.class, () -> Zhit.builder("missing.sock").trace(malformed));
        }
        System.out.println("done");
    }
}
