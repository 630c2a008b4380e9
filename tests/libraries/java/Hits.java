import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;

/** The caller of test_kept_connections.py. Each line of stdin is a Hit, `ADDRESSES KEEP REQUEST`, and gets one line with its outcome. */
final class Hits {
    public static void main(String[] words) throws IOException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] parts = line.split(" ");
            System.out.println(line.equals("threads") ? threadsThatTomcatReports() : run(parts[0], parts[1], parts[2]));
        }
    }

    private static String run(String addresses, String keep, String request) {
        var builder = Zhit.builder(addresses).keepConnection(keep.equals("None") ? null : Boolean.valueOf(keep));
        if (addresses.startsWith("tls")) {
            builder.certificate("own.pem").ca("trusted.pem");
        }
        try (var hit = builder.connect()) {
            return new String(hit.ask(request.getBytes(StandardCharsets.UTF_8)), StandardCharsets.UTF_8) + (hit.key == null ? "" : hit.key);
        } catch (Zhit.Lost lost) {
            return "lost " + lost.code + ", may have run: " + lost.mayHaveRun;
        } catch (IOException error) {
            return error.getMessage();
        }
    }

    private static long threadsThatTomcatReports() {
        return Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> thread.getName().equals("zhit") && thread.getContextClassLoader() == Zhit.class.getClassLoader()).count();
    }
}
