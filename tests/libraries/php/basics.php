<?php

/**
 * Options are clean, and only one process uses a Hit after a fork: basics.php ADDRESS_OF_THE_MOCK.
 * It names the classes without their namespace, as older applications do.
 */

declare(strict_types=1);

require __DIR__ . '/../../../libraries/php/zhit.php';

function check(bool $holds): void
{
    if (!$holds) {
        throw new Error('a check has failed');
    }
}

function fails(string $kind, callable $call): bool
{
    try {
        $call();
    } catch (Throwable $why) {
        return $why instanceof $kind;
    }
    return false;
}

/** Starts a child. Returns a function that waits for it, and returns the result of its check. */
function fork(callable $check): callable
{
    $child = pcntl_fork();
    if (!$child) {
        exit($check() ? 0 : 1);
    }
    return fn () => pcntl_waitpid($child, $status) && $status === 0;
}

$address = $argv[1];
$options = fn (...$all) => (new Hit($address, ...$all))->ask('options');

check($options(label: "/x\nttl=1h\r\0\u{85}") === 'label=/x ttl=1h   ');
check($options(label: 'ab' . str_repeat('€', 100000)) === 'label=ab' . str_repeat('€', 84));
check($options(label: "a\xffb") === 'label=ab');
$sent = $options(pool: 'p', ttl: 60, hit: 'k', wait: 0, timeout: '2s');
check($sent === "pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s");
check($options(wait: 0.25) === 'wait=250ms');
check(fails(TypeError::class, fn () => $options('pool=p')));
foreach (['pool', 'ttl', 'hit', 'wait', 'timeout'] as $name) {
    check(fails(InvalidArgumentException::class, fn () => $options(...[$name => "1s\nttl=1h"])));
}

$hit = new Hit($address);
pcntl_async_signals(true);
pcntl_signal(SIGUSR1, fn () => throw new RuntimeException());
check(fails(RuntimeException::class, fn () => $hit->ask('signal ' . getmypid())));
check(fails(Lost::class, fn () => $hit->ask('next')));

$hit = new Hit($address);
check(fork(fn () => true)());
check($hit->ask('parent') === 'parent');
check(fork(fn () => $hit->ask('only') . $hit->ask('user') === 'onlyuser')());
check(fork(fn () => fails(Lost::class, fn () => $hit->ask('second child')))());
check(fails(Lost::class, fn () => $hit->ask('parent')));

$hit = new Hit($address);
[$reader, $writer] = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0);
$lateChild = fork(fn () => fread($reader, 1) && fails(Lost::class, fn () => $hit->ask('child')));
check($hit->ask('first') === 'first');
fwrite($writer, '.');
check($lateChild());
check($hit->ask('second') === 'second');
echo "done\n";
