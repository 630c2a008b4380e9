<?php

/** The scenarios of test_pages.py: pages.php CASE ADDRESS. Without arguments, it lists them. */

declare(strict_types=1);

use Zhit\Hit;
use Zhit\Lost;

require __DIR__ . '/../../../libraries/php/zhit.php';

function same(mixed $got, mixed $expected): void
{
    if ($got !== $expected) {
        throw new Error(substr(sprintf('expected %s, got %s', json_encode($expected), json_encode($got)), 0, 500));
    }
}

function thrown(string $class, string $text, callable $call): Throwable
{
    try {
        $call();
    } catch (Exception $error) {
        return $error instanceof $class && str_contains($error->getMessage(), $text) ? $error : throw $error;
    }
    throw new Error("expected $class");
}

/** The job inherits the socket, and outlives the page. */
function hitWithJob(string $address): Hit
{
    $hit = new Hit($address);
    $hit->ask('first');
    exec('sleep 600 >/dev/null 2>&1 &');
    return $hit;
}

$cases = [
    'fatal-memory' => function (string $address): void {
        $hit = hitWithJob($address);
        echo 'passed';
        ini_set('memory_limit', '8M');
        for ($list = null;; $list = [$list, $hit]) {
            continue;
        }
    },
    'fatal-exception-and-shutdown-function' => function (string $address): void {
        $hit = hitWithJob($address);
        register_shutdown_function(function () use ($hit): void {
            echo $hit->ask('passed');
            exit(255);
        });
        throw new RuntimeException();
    },
    'exit-in-a-download' => function (string $address): void {
        foreach (hitWithJob($address)->stream('endless') as $piece) {
            exit('passed');
        }
    },
    'cancelled-download' => function (string $address): void {
        $hit = hitWithJob($address);
        foreach ($hit->stream('endless') as $piece) {
            break;
        }
        same(Hit::with($address, fn (Hit $next) => $next->ask('count')), '1');
        $lost = thrown(Lost::class, 'not read to the end', fn () => $hit->ask('next'));
        same([$lost->code, $lost->answered, $lost->mayHaveRun], [6, 1, 2]);
    },
    'block' => function (string $address): void {
        thrown(DomainException::class, '', function () use ($address, &$kept): void {
            Hit::with($address, function (Hit $hit) use (&$kept): void {
                ($kept = $hit)->ask('first');
                throw new DomainException();
            }, label: 'a block');
        });
        thrown(Lost::class, 'closed', fn () => $kept->ask('next'));
    },
    'server-answers-while-it-reads' => function (string $address): void {
        $hit = new Hit($address, pool: 'echo');
        foreach ([65536, 65537, 900000, 3000000] as $length) {
            $request = random_bytes($length);
            same($hit->ask($request) === $request, true);
        }
        $file = tmpfile();
        fwrite($file, $request);
        rewind($file);
        same(implode(iterator_to_array($hit->stream($file))) === $request, true);
    },
    'pieces-that-throw' => function (string $address): void {
        $hit = new Hit($address);
        thrown(InvalidArgumentException::class, 'cannot send int', fn () => [...$hit->stream(['a', 1])]);
        thrown(Lost::class, 'interrupted', fn () => $hit->ask('next'));
    },
    'last-page-asks-nothing' => function (string $address): void {
        $files = str_starts_with($address, 'tls://') ? ['certificate' => 'own.pem', 'ca' => 'ca.pem'] : [];
        $open = fn (...$options) => new Hit($address, ...$options, ...$files);
        $first = $open(ttl: 600);
        $first->ask('count');
        $first->close();
        $open(ttl: 600, hit: $first->key)->close();
        same($open(ttl: 600, hit: $first->key)->ask('count'), '2');
        $open(hit: $first->key);
    },
    'deadline' => function (string $address): void {
        $lost = thrown(Lost::class, 'deadline of 0.2 s', fn () => (new Hit($address, deadline: 0.2))->ask('wait'));
        same([$lost->answered, $lost->mayHaveRun], [0, 1]);
    },
    'many-open-files' => function (string $address): void {
        for ($files = []; count($files) < 1100 && $file = @fopen(__FILE__, 'r');) {
            $files[] = $file;
        }
        array_splice($files, -10);
        $request = random_bytes(2000000);
        same((new Hit($address, pool: 'echo'))->ask($request) === $request, true);
    },
    'wrong-options' => function (string $address): void {
        $refuses = fn (string $text, ...$all) => thrown(LogicException::class, $text, fn () => new Hit(...$all));
        $refuses('option wait', $address, wait: -1);
        $refuses('option ttl', $address, ttl: NAN);
        $refuses("0.001 or more seconds, or '365d'", $address, timeout: INF);
        same((new Hit($address, pool: 'echo', timeout: '365d'))->ask('x'), 'x');
        $refuses('option deadline', $address, deadline: 0);
        $refuses('limit is 65536 bytes', $address, pool: str_repeat('p', 65537 - strlen('pool=')));
        new Hit($address, pool: str_repeat('p', 65536 - strlen('pool=')));
        $refuses('empty address', "$address,");
        $refuses('HOST:PORT', 'tcp://127.0.0.1:65536');
        $refuses('option ca', 'tls://127.0.0.1:1', ca: 'missing.pem');
        $refuses('not encrypted', 'tls://127.0.0.1:1,tcp://127.0.0.1:1', ca: __FILE__);
        $refuses('not encrypted', 'tcp://127.0.0.1:1', certificate: __FILE__);
        $pem = "-----BEGIN PRIVATE KEY-----\nsecret";
        $quoted = fn () => new Hit('tls://127.0.0.1:1', certificate: $pem);
        same(str_contains((string) thrown(InvalidArgumentException::class, 'PEM text', $quoted), 'secret'), false);
        thrown(Zhit\Unreachable::class, 'too long', fn () => new Hit(str_repeat('p', 108)));
    },
];

if (function_exists('pcntl_fork')) {
    $cases['alarm'] = function (string $address): void {
        $hit = new Hit($address);
        $hit->ask('first');
        pcntl_async_signals(true);
        pcntl_signal(SIGALRM, fn () => throw new DomainException());
        thrown(DomainException::class, '', function () use ($hit): void {
            pcntl_alarm(1);
            $hit->ask('wait');
        });
        thrown(Lost::class, 'interrupted', fn () => $hit->ask('next'));
    };
    $cases['fork-in-a-reply'] = function (string $address): void {
        $hit = new Hit($address);
        $request = random_bytes(1000000);
        $pieces = $hit->stream($request);
        $pieces->current();
        if (!$child = pcntl_fork()) {
            thrown(Lost::class, 'fork', fn () => $pieces->next());
            exit(0);
        }
        pcntl_waitpid($child, $status);
        same($status, 0);
        same(implode(iterator_to_array($pieces)) === $request, true);
        same($hit->ask('count'), '2');
    };
}

if ($argc === 1) {
    exit(implode("\n", array_keys($cases)));
}
$cases[$argv[1]]($argv[2]);
echo 'passed';
