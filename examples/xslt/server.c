/* Serves libxslt: a caller compiles a stylesheet, which stays here as a handle, and streams documents through it. */
#include "zhit_methods.h"
#include <libxslt/security.h>
#include <libxslt/transform.h>
#include <libxslt/xsltutils.h>

static _Thread_local char errors[1000]; /* what libxslt has reported during this call */

static void keep_error(void *unused, const char *format, ...) {
    va_list values;
    va_start(values, format);
    vsnprintf(errors + strlen(errors), sizeof errors - strlen(errors), format, values);
    va_end(values);
    (void)unused;
}

static int receive(void *c, char *bytes, int size) { return (int)zhit_receive(c, bytes, (size_t)size); }
static int send_piece(void *c, const char *bytes, int size) { return zhit_send(c, bytes, (size_t)size) ? -1 : size; }

static xmlDoc *read_upload(zhit_call *c) {
    errors[0] = '\0';
    xmlDoc *document = xmlReadIO(receive, NULL, c, "upload", NULL, XML_PARSE_NONET | XML_PARSE_NOERROR | XML_PARSE_NOWARNING);
    const xmlError *error = xmlGetLastError();
    if (!document) zhit_raise(c, "InvalidXml", "cannot parse line %d: %s", error ? error->line : 0, error ? error->message : "no data");
    return document;
}

static void compile(zhit_call *c) {
    xmlDoc *document = read_upload(c);
    if (!document) return;
    xsltStylesheet *stylesheet = xsltParseStylesheetDoc(document); /* takes over the document, unless it fails */
    if (stylesheet) {
        zhit_return_handle(c, "Stylesheet", stylesheet);
        return;
    }
    xmlFreeDoc(document);
    zhit_raise(c, "XsltError", "cannot compile the stylesheet: %s", errors);
}

static void apply(zhit_call *c) {
    xmlDoc *document = read_upload(c);
    if (!document) return;
    xsltStylesheet *stylesheet = zhit_self(c);
    xmlDoc *result = xsltApplyStylesheet(stylesheet, document, NULL);
    const char *encoding = (const char *)stylesheet->encoding;
    xmlOutputBuffer *output = result ? xmlOutputBufferCreateIO(send_piece, NULL, c, xmlFindCharEncodingHandler(encoding)) : NULL;
    int written = output ? xsltSaveResultTo(output, result, stylesheet) : -1;
    if (xmlOutputBufferClose(output) < 0 || written < 0) zhit_raise(c, "XsltError", "cannot transform the document: %s", errors);
    xmlFreeDoc(result);
    xmlFreeDoc(document);
}

static void destroy(void *stylesheet) { xsltFreeStylesheet(stylesheet); }

static const zhit_type types[] = {{"Stylesheet", destroy}, {0}};
static const zhit_method methods[] = {
    {"compile(stream xslt) -> Stylesheet", compile},
    {"Stylesheet.apply(stream xml) -> void + pieces", apply},
    {0}};

int main(void) {
    xmlInitParser();
    xsltSetGenericErrorFunc(NULL, keep_error);
    xsltSecurityPrefs *rights = xsltNewSecurityPrefs(); /* a stylesheet may use neither files nor the network */
    for (int right = XSLT_SECPREF_READ_FILE; right <= XSLT_SECPREF_WRITE_NETWORK; right++)
        xsltSetSecurityPrefs(rights, (xsltSecurityOption)right, xsltSecurityForbid);
    xsltSetDefaultSecurityPrefs(rights);
    zhit_methods server = {.size = sizeof server, .methods = methods, .types = types};
    return zhit_serve_methods(&server, NULL);
}
