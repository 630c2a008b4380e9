<?php // A client of zhit. `zhit client --wait 5s --listen tcl.sock` creates the socket. Then:
//     $hit = new Hit('tcl.sock', label: $path, wait: 2); $hit->ask('set x 20');
// To reach listeners on other machines, name all of them. If one is unreachable or busy, the client tries the next one:
//     $hit = new Hit('tls://alpha:7000,tls://beta:7000', certificate: 'web1.pem', ca: 'ca.pem'); // web1.pem has the certificate and its key
// On the command line: php zhit.php ADDRESSES REQUEST..., for tls:// with the paths of both files in $ZHIT_CERTIFICATE and $ZHIT_CA.
// Send requests of more than 1 MB only to servers that read each request to its end before they answer.
class Failed extends Exception {} // This request has failed. The exception has the code and the reason. The Hit goes on.
class Busy extends Exception {}   // No slot was free in time. Nothing ran, so you may send the request again on a new Hit.
class Lost extends Exception {    // The Hit has ended. Requests up to number $answered have a reply. Requests up to $may_have_run ran, or may
    // have run. You may send later ones again on a new Hit. The first request has the number 1.
    function __construct(string $reason, public int $answered = 0, public int $may_have_run = 0) { parent::__construct($reason); }
}

class Hit {
    public ?string $key = null; // With $ttl, this key lets another page continue the Hit: new Hit($addresses, hit: $key).
    private $addresses, $context, $stream, $owner, $over, $asked = 0, $is_asking = false, $mailbox;
    // $label names the Hit in logs, and may be any text. Durations are seconds, or text with a unit, such as '250ms'.
    // $options has the same options as text, one key=value on each line. Never put a visitor's text there: it could add options.
    function __construct(string $addresses, private string $options = '', ?string $certificate = null, ?string $ca = null,
        ?string $label = null, ?string $pool = null, int|float|string|null $ttl = null, ?string $hit = null,
        int|float|string|null $wait = null, int|float|string|null $timeout = null) {
        if ($label !== null) $label = self::clean($label);
        foreach (compact('label', 'pool', 'ttl', 'hit', 'wait', 'timeout') as $name => $value) if ($value !== null) {
            if (!is_string($value)) $value = sprintf('%.0Fms', $value * 1000);
            if (strpbrk($value, "\r\n") !== false) throw new InvalidArgumentException("cannot use the option $name: it contains a line break");
            $this->options .= "\n$name=$value";
        }
        $this->owner = getmypid();
        $this->addresses = explode(',', $addresses);
        foreach ($this->addresses as $address) if (str_contains($address, '://') && !preg_match('~^(tcp|tls)://.+:\d+$~', $address))
            throw new Exception("cannot connect to $address: write tcp://HOST:PORT or tls://HOST:PORT");
        $this->context = stream_context_create(['socket' => ['tcp_nodelay' => true], 'ssl' => array_filter(['local_cert' => $certificate, 'cafile' => $ca])]);
        shuffle($this->addresses);
        $this->connect();
        // Forked processes share this pair of sockets. It holds one message: the number of requests so far. Web servers cannot fork.
        if (function_exists('pcntl_fork') && $this->mailbox = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_DGRAM, 0)) {
            stream_set_blocking($this->mailbox[0], false);
            fwrite($this->mailbox[1], '0');
        }
    }
    // Returns at most 256 bytes of valid UTF-8 without control characters. Not every PHP has mbstring, but each has JSON.
    private static function clean(string $label): string {
        $label = json_decode(json_encode(substr($label, 0, 256), JSON_INVALID_UTF8_IGNORE));
        return preg_replace('/[\p{Cc}\x{2028}\x{2029}]/u', ' ', $label);
    }
    // A forked child has a copy of the socket. Only the process that has connected ends the Hit.
    function __destruct() { if ($this->stream && $this->owner == getmypid()) stream_socket_shutdown($this->stream, STREAM_SHUT_RDWR); }
    private function connect(?Exception $error = null) { // If none of the remaining addresses answers, throws the first error.
        while (($address = array_pop($this->addresses)) !== null) {
            if ($this->stream = @$this->open($address, $why)) return;
            $error ??= new Exception("$address: " . ($why ?: error_get_last()['message'] ?? 'no answer'));
        }
        throw $error;
    }
    private function open(string $address, &$why) {
        [$scheme, $place] = str_contains($address, '://') ? explode('://', $address) : ['unix', $address];
        $stream = stream_socket_client(($scheme == 'unix' ? 'unix://' : 'tcp://') . $place, $code, $why, 3, STREAM_CLIENT_CONNECT, $this->context);
        if ($stream && $scheme != 'unix' && function_exists('socket_import_stream')) { // Notice within a minute that a host is dead.
            $socket = socket_import_stream($stream);
            socket_set_option($socket, SOL_SOCKET, SO_KEEPALIVE, 1);
            foreach (['TCP_KEEPIDLE' => 15, 'TCP_KEEPINTVL' => 15, 'TCP_KEEPCNT' => 3] as $name => $value)
                if (defined($name)) socket_set_option($socket, SOL_TCP, constant($name), $value);
            if (PHP_OS_FAMILY == 'Linux') socket_set_option($socket, SOL_TCP, 18, 60000); // TCP_USER_TIMEOUT
        }
        if ($stream && $scheme == 'tls' && !stream_socket_enable_crypto($stream, true, STREAM_CRYPTO_METHOD_TLS_CLIENT)) return false;
        if ($stream) stream_set_timeout($stream, 86400); // A day. For a shorter limit, use `zhit client --timeout`: it reports what ran.
        return $stream;
    }
    // After a fork, the first process that sends a request keeps the Hit. Returns whether this process may send the next one.
    private function claim(): bool {
        if (!$this->mailbox) return $this->owner == getmypid();
        if (@stream_socket_recvfrom($this->mailbox[0], 20, STREAM_PEEK) !== "$this->asked") return false;
        $count = @stream_socket_recvfrom($this->mailbox[0], 20); // Only one process gets the message.
        $is_first = $count === "$this->asked";
        if ($count !== false) fwrite($this->mailbox[1], $is_first ? (string) ($this->asked + 1) : $count);
        return $is_first;
    }
    function ask(string $request): string {
        if ($this->over) throw $this->over;
        // A signal handler can throw an exception during a call, or start another call.
        if ($this->is_asking) throw new Lost('the last request was interrupted, or still waits for its reply', $this->asked - 1, $this->asked);
        $this->is_asking = true;
        if (!$this->claim())
            throw $this->over = new Lost('cannot use this Hit: another process has it since a fork; open a Hit in each process', $this->asked, $this->asked);
        $this->asked++;
        $frame = 'E' . pack('N', min(strlen($request), 0xFFFFFFFF)) . $request;
        if ($this->options && $this->asked == 1) $frame = 'H' . pack('N', strlen($this->options)) . $this->options . $frame;
        while (true) try { return $this->exchange($frame); } catch (Busy $busy) {
            if ($this->asked > 1) throw $busy;
            $this->connect($busy); // Nothing ran, so another listener gets the request.
            $this->over = null;
        }
    }
    private function exchange(string $frame): string {
        $sent = @fwrite($this->stream, $frame); // If this fails, the stream holds the reason.
        if ($sent !== strlen($frame)) @stream_socket_shutdown($this->stream, STREAM_SHUT_WR); // The next request must not complete this one.
        $reply = '';
        while (strlen($head = @stream_get_contents($this->stream, 5)) == 5) {
            ['type' => $type, 'length' => $length] = unpack('atype/Nlength', $head);
            $payload = $length ? @stream_get_contents($this->stream, $length) : '';
            if (strlen($payload) < $length) break; // Never use an incomplete frame.
            if ($type == 'D' || $type == 'E') $reply .= $payload;
            if ($type == 'E' || $type == 'F') $this->is_asking = false;
            if ($type == 'E') return $reply;
            if ($type == 'K') $this->key = $payload;
            if ($type == 'F') throw new Failed(substr($payload, 4), unpack('N', $payload)[1]);
            if ($type == 'X') throw $this->over = in_array(ord($payload[3]), [4, 5]) ? new Busy(substr($payload, 20))
                : new Lost(substr($payload, 20), ...array_values(unpack('J2', $payload, 4)));
        }
        throw $this->over = new Lost('the connection ended: this request ' . ($sent ? 'may have run' : 'did not run'), $this->asked - 1, $this->asked - !$sent);
    }
}
if (realpath($argv[0] ?? '') == __FILE__) for ($hit = new Hit($argv[1], '', getenv('ZHIT_CERTIFICATE') ?: null, getenv('ZHIT_CA') ?: null), $i = 2; $i < $argc; $i++) echo $hit->ask($argv[$i]), "\n";
