/** The maximum total size of a request's or reply's buffers, excluding streams and pieces. You may lower it. */
#ifndef ZHIT_MESSAGE_MAX
#define ZHIT_MESSAGE_MAX ((size_t)2 << 30)
#endif

/** The maximum size of a request's or reply's JSON in bytes. You may lower it, but not below 65,536. */
#ifndef ZHIT_LINE_MAX
#define ZHIT_LINE_MAX ((size_t)64 << 20)
#endif

/** How many bytes of large blocks the process may keep for later calls. You may define another size. */
#ifndef ZHIT_SPARE_MAX
#define ZHIT_SPARE_MAX ((size_t)64 << 20)
#endif

#define ZHIT_SPARE_MS 1000       /* a block that stays unused for this long is freed */
#define ZHIT_COLUMNS_FROM 32     /* a shorter list of records is quicker as JSON */
#define ZHIT_BUFFERS_MAX 1000000 /* buffers in a request or reply */
#define ZHIT_DEPTH_MAX 310       /* levels of brackets in a request */
#define ZHIT_NUMBER_MAX 1100     /* characters of a number. That is enough for the exact value of each double */
#define ZHIT_NAME_MAX 63         /* bytes of the name of a method, parameter, type or error */
#define ZHIT_PARAMETERS_MAX 256  /* parameters of a method, or fields of a record */
#define ZHIT_HANDLES_MAX 10000   /* handles that a Hit holds at a time */
#define ZHIT_OBJECTS_MAX 100000  /* objects in a Hit, including parents that only their children keep alive */
#define ZHIT_ERROR_MAX 4000      /* bytes in an error message. Longer ones are truncated */
#define ZHIT_LINKS_MAX 4000000   /* links between a Hit's objects and their parents */
#define ZHIT_VALUES_MAX 2000000  /* items and fields of all arguments. An array of numbers counts as one */
#define ZHIT_NESTING_MAX 90      /* levels of lists, maps and records in a result. Clients accept 100 */
#define ZHIT_BATCH_MAX 1000      /* items of a generator in one reply */
#define ZHIT_BATCH_BYTES 1048576 /* a batch ends once it reaches this size */
