import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;

/** The page of calls.rs in Java: java -ea Calls ADDRESS. */
class Calls {
    static String ask(Zhit hit, String request) throws Exception { return new String(hit.ask(request.getBytes()), "UTF-8"); }
    static String options(Zhit.Builder builder) throws Exception { try (var hit = builder.connect()) { return ask(hit, "options"); } }
    static boolean fails(Class<?> kind, Callable<?> call) {
        try { call.call(); } catch (Exception why) { return kind.isInstance(why); }
        return false;
    }

    public static void main(String[] words) throws Exception {
        var address = words[0];
        assert options(Zhit.builder(address).label("/x\nttl=1h\r\0\u0085")).equals("label=/x ttl=1h   ");
        assert options(Zhit.builder(address).label("ab" + "€".repeat(100000))).equals("label=ab" + "€".repeat(84));
        assert options(Zhit.builder(address).label("\udcff")).equals("label=?");
        assert options(Zhit.builder(address).label(null).pool("p").ttl(Duration.ofMinutes(1)).hit("k").waitFor(Duration.ZERO).timeout("2s"))
            .equals("pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s");
        assert ask(Zhit.connect(address, "pool=p\nttl=1m", null, null), "options").equals("pool=p\nttl=1m");
        assert fails(IllegalArgumentException.class, () -> Zhit.builder(address).hit("k\nttl=1h"));

        var hit = Zhit.connect(address);
        var calls = new ArrayList<Callable<Boolean>>();
        for (int number = 0; number < 100; number++) {
            var request = ("" + number).repeat(30000);
            calls.add(() -> ask(hit, request).equals(request));
        }
        var threads = Executors.newFixedThreadPool(4);
        try { for (var result : threads.invokeAll(calls)) assert result.get(); } finally { threads.shutdown(); }

        for (int count = 0; count < 14; count++) {
            var request = "cut " + count;
            assert fails(Zhit.Lost.class, () -> ask(Zhit.connect(address), request));
        }
        assert fails(Exception.class, () -> ask(hit, "invalid"));
        assert fails(Zhit.Lost.class, () -> ask(hit, "next"));
        System.out.println("done");
    }
}
