package mock.servlet;

import java.io.InputStream;

/** The client recognizes a web server's stream by the name of this superclass. */
public abstract class ServletInputStream extends InputStream {
    /** For subclasses. */
    protected ServletInputStream() {
    }
}
