import com.sun.management.ThreadMXBean;
import java.lang.management.ManagementFactory;
import java.util.Arrays;
import java.util.Random;

/** Receives float[] and short[] from the server dotnet/library.cpp: java Vectors ADDRESS. */
class Vectors {
    private static final int SEED = 16;
    private static final int ITEMS = 4_000_001;

    private static long allocated() {
        var threads = (ThreadMXBean) ManagementFactory.getThreadMXBean();
        return Arrays.stream(threads.getThreadAllocatedBytes(threads.getAllThreadIds())).sum();
    }

    private static <T> void comesBackWithoutACopy(Zhit hit, Class<T> type, String method, T array, long bytes) throws Exception {
        long before = allocated();
        T result = hit.call(type, method, array);
        long used = allocated() - before;
        Calls.equal(result, array);
        assert used < bytes * 3 / 2 : method + " allocated " + used + " bytes for " + bytes;
    }

    public static void main(String[] arguments) throws Exception {
        var random = new Random(SEED);
        float[] floats = new float[ITEMS];
        short[] shorts = new short[ITEMS];
        for (int i = 0; i < ITEMS; i++) {
            floats[i] = random.nextFloat();
            shorts[i] = (short) random.nextInt();
        }
        try (var hit = Zhit.connect(arguments[0])) {
            Calls.equal(hit.call(Zhit.Value.class, "floats", floats).as(float[].class), floats);
            Calls.equal(hit.call("shorts", shorts).getClass(), Zhit.Value.class);
            Calls.equal(hit.call(float[].class, "shorts", new short[] {-2, 300}), new float[] {-2, 300});
            Calls.equal(hit.call(float[].class, "floats", new float[0]), new float[0]);
            comesBackWithoutACopy(hit, float[].class, "floats", floats, (long) ITEMS * Float.BYTES);
            comesBackWithoutACopy(hit, short[].class, "shorts", shorts, (long) ITEMS * Short.BYTES);
        }
    }
}
