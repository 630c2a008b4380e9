import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Arrays;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.startup.Tomcat;

/** The application for Tomcat. See ../test_web_servers.py for its routes. */
final class Application extends HttpServlet {
    private static final long serialVersionUID = 1;
    private static final AtomicInteger RUNNING = new AtomicInteger();

    /** Starts Tomcat. */
    public static void main(String[] words) throws LifecycleException {
        Logger.getLogger("").setLevel(Level.WARNING);
        Logger.getLogger("").getHandlers()[0].setFilter(entry -> !(entry.getThrown() instanceof Cut));
        var tomcat = new Tomcat();
        tomcat.setPort(Integer.parseInt(words[0]));
        tomcat.getConnector().setProperty("address", "127.0.0.1");
        tomcat.getConnector().setProperty("bindOnInit", "false");
        tomcat.getConnector().setProperty("connectionTimeout", "-1"); // Only the test decides when a visitor leaves.
        Tomcat.addServlet(tomcat.addContext("", null), "files", new Application()).addMapping("/*");
        tomcat.start();
        tomcat.getServer().await();
    }

    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response) throws IOException {
        String method = request.getPathInfo().substring(1);
        if (method.equals("running")) {
            response.getOutputStream().print(RUNNING.get() + threadsIn("Zhit"));
            return;
        }
        RUNNING.incrementAndGet();
        var builder = Zhit.builder(request.getHeader("Address")).label(request.getHeader("Label"));
        try (var hit = builder.waitFor(request.getHeader("Wait")).timeout(request.getHeader("Timeout")).connect()) {
            if (request.getMethod().equals("POST")) {
                response.getOutputStream().print(hit.call(String.class, method, request.getInputStream()));
            } else {
                hit.call(method, new Zhit.Into(response.getOutputStream()));
            }
        } catch (IOException error) {
            if (response.isCommitted()) {
                throw new Cut();
            }
            response.reset();
            response.setStatus(statusOf(error));
        } finally {
            endRequest();
        }
    }

    /** Tomcat reuses the stream for another visitor, whom a leftover read harms only by chance. So look for the read itself. */
    private static synchronized void endRequest() {
        if (threadsIn("org.apache.catalina.connector.CoyoteInputStream") > RUNNING.decrementAndGet()) {
            System.err.println("a thread is still reading the body of a request that has ended");
        }
    }

    private static long threadsIn(String className) {
        return Thread.getAllStackTraces().values().stream()
                .filter(stack -> Arrays.stream(stack).anyMatch(frame -> frame.getClassName().startsWith(className)))
                .count();
    }

    private static int statusOf(IOException error) {
        if (error instanceof Zhit.Raised) {
            return 422;
        }
        if (error instanceof Zhit.Busy) {
            return 503;
        }
        if (error instanceof Zhit.Lost) {
            return 502;
        }
        return error instanceof Zhit.Failed && ((Zhit.Failed) error).code == 124 ? 504 : 500;
    }

    /** Throwing is how a servlet cuts the connection. */
    private static final class Cut extends IOException {
        private static final long serialVersionUID = 1;
    }
}
