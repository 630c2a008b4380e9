/* A server for the Tcl library. Each Hit has its own interpreter, on its own thread, as Tcl requires. A request is a script, and the
   reply is its result. If a request has a 0 byte, the script finds the bytes after it in $data.
   Replies are UTF-8. To return binary data, a script uses `binary encode base64`.

   cc -I/usr/include/tcl -Ilibraries/c examples/c/tcl.c -ltcl -pthread -o tcl
   zhit serve --listen tcl.sock --slots 16 -- ./tcl */
#include <tcl.h>

#include "zhit.h"

static void *begin(void *context) {
    Tcl_Interp *tcl = Tcl_CreateInterp();
    Tcl_Init(tcl);
    Tcl_DeleteCommand(tcl, "exit"); /* exit would end the whole server, with all other Hits */
    return (void)context, tcl;
}

static void evaluate(void *tcl, zhit_hit *hit) {
    size_t length;
    char *script = zhit_read_all(hit, &length);
    if (!script) return;
    int rest = (int)(length - strlen(script));
    if (rest > 0) Tcl_SetVar2Ex(tcl, "data", 0, Tcl_NewByteArrayObj((unsigned char *)script + length - rest + 1, rest - 1), 0);
    int status = Tcl_Eval(tcl, script);
    Tcl_Encoding utf8 = Tcl_GetEncoding(0, "utf-8"); /* Tcl's own strings store a 0 byte as C0 80 */
    Tcl_DString reply;
    const char *text = Tcl_UtfToExternalDString(utf8, Tcl_GetString(Tcl_GetObjResult(tcl)), -1, &reply);
    if (status == TCL_OK) zhit_write(hit, text, (size_t)Tcl_DStringLength(&reply));
    else zhit_fail(hit, 1, text);
    Tcl_DStringFree(&reply);
    Tcl_FreeEncoding(utf8);
}

static void end(void *tcl) {
    Tcl_DeleteInterp(tcl);
    Tcl_FinalizeThread();
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .open = begin, .call = evaluate, .close = end};
    Tcl_FindExecutable(words[0]);
    return zhit_serve(&server, count > 1 ? words[1] : 0);
}
