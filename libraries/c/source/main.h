/* zhit.h: a server or client of zhit in C99 or C++, for Linux. Copy this file into your program, and compile with
   -pthread. A Hit is one unit of work, such as a web page. All requests of a Hit run on the same thread
   (docs/sockets.md). Server: fill in a zhit_server, and call zhit_serve. Example: tcl.c; start it with `zhit worker
   --slots 16 --server -- ./tcl`. Client: call zhit_connect_with, zhit_ask and zhit_close. Example: ask.c; `zhit client
   --wait 5s --listen tcl.sock` creates the socket. */
#ifndef ZHIT_H
#define ZHIT_H

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <spawn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define ZHIT_VERSION 1
#ifndef ZHIT_BODY_MAX /* the longest request of zhit_read_all and the longest reply of zhit_ask, in bytes */
#define ZHIT_BODY_MAX ((size_t)256 << 20)
#endif

#include "server_interface.h"

#include "client_interface.h"

/* The implementation follows. Do not use names that end in an underscore. */

#include "frames.h"

#include "hit.h"

#include "loan.h"

#include "server.h"

#include "broadcast.h"

#include "client.h"

#endif
