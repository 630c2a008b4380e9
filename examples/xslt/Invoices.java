import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.startup.Tomcat;

/** Turns an uploaded order into an invoice: java Invoices PORT ADDRESSES. */
final class Invoices extends HttpServlet {
    private static final long serialVersionUID = 1;

    private final transient Zhit.Builder library; // All web requests share it, so each one sets its options on a copy.

    private Invoices(String addresses) {
        library = Zhit.builder(addresses).certificate("web.both.pem").ca("ca.pem");
    }

    /** Starts an embedded Tomcat. */
    public static void main(String[] words) throws LifecycleException {
        var tomcat = new Tomcat();
        tomcat.setPort(Integer.parseInt(words[0]));
        tomcat.getConnector().setProperty("address", "127.0.0.1");
        Tomcat.addServlet(tomcat.addContext("", null), "invoices", new Invoices(words[1])).addMapping("/invoice/*");
        tomcat.start();
        tomcat.getServer().await();
    }

    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse response) throws IOException {
        Path folder = Files.createTempDirectory("invoice"); // With files on both sides, a slow visitor holds no slot.
        Path order = folder.resolve("order");
        Path invoice = folder.resolve("invoice");
        try {
            Files.copy(request.getInputStream(), order);
            int status = tryTransform(request.getRequestURI(), order, invoice);
            response.setStatus(status);
            if (status == 200) {
                response.setContentType("text/plain; charset=UTF-8");
                Files.copy(invoice, response.getOutputStream());
            }
        } finally {
            for (Path path : new Path[] {order, invoice, folder}) {
                Files.deleteIfExists(path);
            }
        }
    }

    /** Returns the HTTP status. */
    private int tryTransform(String label, Path order, Path invoice) {
        try (var xslt = Files.newInputStream(Path.of("invoice.xsl")); var xml = Files.newInputStream(order);
                var result = Files.newOutputStream(invoice); var hit = library.copy().label(label).connect()) {
            Xslt.of(hit).compile(xslt).apply(xml, result); // Closing the Hit frees the stylesheet.
            return 200;
        } catch (IOException error) {
            log("cannot make an invoice: " + error.getMessage());
            if (error instanceof Zhit.Raised) {
                return ((Zhit.Raised) error).is("InvalidXml") ? 422 : 500;
            } else if (error instanceof Zhit.Failed) {
                return ((Zhit.Failed) error).code == 124 ? 504 : 500;
            }
            return error instanceof Zhit.Lost ? 502 : 503;
        }
    }
}
