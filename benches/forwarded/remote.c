/* Makes calls on one TCP connection to loopback, and prints the microseconds of each. zhit.h has no TLS, so this writes the frames itself.
   Usage: remote PORT COUNT BYTES [PEM]. The file PEM has a key and its certificate, which the server must use, too. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { HEAD = 5, BYTES_MAX = 255 };

static int connection;
static SSL *tls;

static void check(int is_good, const char *what) {
    if (!is_good) fprintf(stderr, "cannot %s\n", what), exit(1);
}

static double microseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

static void receive(unsigned char *bytes, int count) {
    for (int got; count > 0; bytes += got, count -= got) {
        got = tls ? SSL_read(tls, bytes, count) : (int)read(connection, bytes, (size_t)count);
        check(got > 0, "read the reply");
    }
}

static void start_tls(const char *pem) {
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    check(SSL_CTX_use_certificate_chain_file(context, pem) == 1, "read the certificate");
    check(SSL_CTX_load_verify_locations(context, pem, NULL) == 1, "trust the certificate");
    check(SSL_CTX_use_PrivateKey_file(context, pem, SSL_FILETYPE_PEM) == 1, "read the key");
    tls = SSL_new(context);
    check(SSL_set_fd(tls, connection) == 1 && SSL_connect(tls) == 1, "start TLS");
}

int main(int count, char **words) {
    if (count != 4 && count != 5) return 2;
    int length = atoi(words[3]), size = HEAD + length;
    check(length >= 0 && length <= BYTES_MAX, "send so many bytes");
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(words[1])), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    connection = socket(AF_INET, SOCK_STREAM, 0);
    check(connect(connection, (struct sockaddr *)&address, sizeof address) == 0, "connect");
    setsockopt(connection, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (count == 5) start_tls(words[4]);
    unsigned char request[HEAD + BYTES_MAX] = {'E', 0, 0, 0, (unsigned char)length}, head[HEAD], reply[65536];
    for (int left = atoi(words[2]); left > 0; left--) {
        double start = microseconds();
        check((tls ? SSL_write(tls, request, size) : write(connection, request, (size_t)size)) == size, "write the request");
        do {
            receive(head, HEAD);
            check(head[0] != 'X' && head[0] != 'F', "get a reply: the call has failed");
            receive(reply, head[3] << 8 | head[4]);
        } while (head[0] != 'E');
        printf("%.2f\n", microseconds() - start);
    }
    return 0;
}
