/* In zhit's repository, edit libraries/c/source/methods/. libraries/join writes zhit_methods.h from it. */

/*
 * zhit_methods.h: a server of zhit with named methods, in C99 or C++. Copy this file and zhit.h into your program.
 * On Linux, compile with -pthread. On Windows, link with -lws2_32.
 *
 *     static void add(zhit_call *c) { zhit_return_double(c, zhit_double(c, 0) + zhit_double(c, 1)); }
 *
 *     static const zhit_method methods[] = {{"add(double a, double b)", add}, {0}};
 *
 *     int main(void) {
 *         zhit_methods server = {.size = sizeof server, .methods = methods};
 *         return zhit_serve_methods(&server, NULL);
 *     }
 *
 * Start it with `zhit serve --listen page.sock -- ./server`. Calls use the format in docs/calls.md.
 */
#ifndef ZHIT_METHODS_H
#define ZHIT_METHODS_H

#include "zhit.h"

#include <limits.h>
#include <stdarg.h>

#if defined(__cplusplus) && defined(__cpp_exceptions)
#define ZHITM_CATCHES_
extern "C++" {
#include <exception>
#include <string>
#if defined(__GNUC__) && defined(__has_include)
#if __has_include(<cxxabi.h>)
#define ZHITM_DEMANGLES_
#include <typeinfo>
#endif
#if __cplusplus >= 201703L && __has_include(<charconv>)
#define ZHITM_HAS_CHARCONV_
#include <charconv>
#endif
#endif
}
#endif

#include "limits.h"

#include "interface.h"

/* The implementation follows. Do not use names that end in an underscore, or the fields of a zhit_call. */

#include "spares.h"

#include "memory.h"

#include "utf8.h"

#include "rounding.h"

#include "json_reader.h"

#include "doubles.h"

#include "json_writer.h"

#include "numbers.h"

#include "types.h"

#include "hierarchy.h"

#include "spelling.h"

#include "type_parser.h"

#include "signatures.h"

#include "tables.h"

#include "objects.h"

#include "handles.h"

#include "state.h"

#include "errors.h"

#include "request.h"

#include "values.h"

#include "earlier.h"

#include "places.h"

#include "cells.h"

#include "results.h"

#include "enums.h"

#include "times.h"

#include "conversions.h"

#include "arguments.h"

#include "accessors.h"

#include "long_texts.h"

#include "nesting.h"

#include "records.h"

#include "ownership.h"

#include "generators.h"

#include "streams.h"

#include "listing.h"

#include "reply.h"

#include "running.h"

#include "page.h"

#include "all.h"

#include "broadcasts.h"

#include "serve.h"

#endif /* ZHIT_METHODS_H */
