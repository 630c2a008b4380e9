import com.sun.management.ThreadMXBean;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.lang.reflect.Array;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.IntFunction;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** The client in Java. clients.py describes the commands. */
public final class Values {
    private record Container(String item, Class<?> type, IntFunction<Object> make) { }

    private static final Map<String, Container> CONTAINERS = new LinkedHashMap<>();

    static {
        CONTAINERS.put("byte[]", new Container("bytes", byte[].class, count -> text(count).getBytes()));
        CONTAINERS.put("short[]", new Container("i16", short[].class, short[]::new));
        CONTAINERS.put("int[]", new Container("i32", int[].class, int[]::new));
        CONTAINERS.put("long[]", new Container("i64", long[].class, long[]::new));
        CONTAINERS.put("float[]", new Container("f32", float[].class, float[]::new));
        CONTAINERS.put("double[]", new Container("f64", double[].class, double[]::new));
        CONTAINERS.put("List<Integer>", new Container("i32", List.class, count -> IntStream.range(0, count).mapToObj(i -> i % 100).toList()));
        CONTAINERS.put("List<Double>", new Container("f64", List.class, count -> IntStream.range(0, count).mapToObj(i -> i * 0.37).toList()));
        CONTAINERS.put("String", new Container("text", String.class, Values::text));
    }

    private Values() { }

    public static void main(String[] arguments) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        System.out.println(CONTAINERS.entrySet().stream().map(one -> '"' + one.getKey() + "\":\"" + one.getValue().item + '"')
                .collect(Collectors.joining(",", "{", "}")));
        try (var hit = Zhit.connect(arguments[0])) {
            Container container = null;
            Object value = null;
            int count = 0;
            for (String line; (line = lines.readLine()) != null;) {
                String[] words = line.split("\t");
                long before = allocated();
                if (words[0].equals("prepare")) {
                    container = CONTAINERS.get(words[1]);
                    count = Integer.parseInt(words[3]);
                    value = words[2].equals("up") ? container.make.apply(count) : null;
                } else if (words[0].equals("collect")) {
                    System.gc();
                } else if (!call(hit, container, value, count)) {
                    System.out.println("\"refused\"");
                    continue;
                }
                System.out.println(allocated() - before);
            }
        }
    }

    private static boolean call(Zhit hit, Container container, Object value, int count) throws Exception {
        try {
            int length = value != null ? hit.call(int.class, "up_" + container.item, value)
                    : length(hit.call(container.type, "down_" + container.item, count));
            if (length != count) {
                throw new IllegalStateException("cannot measure: a result is wrong");
            }
            return true;
        } catch (IllegalArgumentException | Zhit.Raised error) {
            return false;
        }
    }

    private static int length(Object value) {
        return value instanceof String text ? text.length() : value instanceof List<?> list ? list.size() : Array.getLength(value);
    }

    private static String text(int count) {
        return "0123456789".repeat(count / 10);
    }

    private static long allocated() {
        var threads = (ThreadMXBean) ManagementFactory.getThreadMXBean();
        return Arrays.stream(threads.getThreadAllocatedBytes(threads.getAllThreadIds())).sum();
    }
}
