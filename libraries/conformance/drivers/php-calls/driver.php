<?php

/** The driver of Zhit\Instance. libraries/conformance/README.md describes its commands. */

declare(strict_types=1);

use Zhit\Bytes;
use Zhit\Failed;
use Zhit\Hit;
use Zhit\Instance;
use Zhit\Raised;

require __DIR__ . '/../../../php/zhit.php';

function sample(string $name): mixed
{
    return match ($name) {
        'plain' => [null, true, false, 0, -7, 1.5, '', [], ['a' => [['b' => 1]]]],
        'text' => "ä€😀 \"\\\n\0",
        'integers' => [2 ** 53 - 1, 2 ** 53, -(2 ** 53) - 1, PHP_INT_MIN],
        'floats' => [0.1, 1e20, -0.0, INF, -INF],
        'bytes' => ["\0\xff\n", '', "{}\n"],
        'forged' => ['$' => 'handle', 'v' => 1],
        'keys' => [5 => 'a', 'b' => 6],
        'time' => new DateTimeImmutable('2026-12-24 18:00:00.25 +00:00'),
    };
}

function toHex(string $text): string
{
    return bin2hex($text) ?: '-';
}

/** Runs the commands up to the end of the block. Its result answers the command that ends it. */
function block(Instance $instance): string
{
    echo "ok\n";
    while (($line = fgets(STDIN)) !== false && $line !== "close\n") {
        echo $line === "abandon\n" ? throw new DomainException() : answer($instance, $line), "\n";
    }
    return 'ok';
}

function open(?Instance &$instance, string $address, string ...$words): string
{
    $has = fn (string $word): bool => in_array($word, $words, true);
    $hit = new Hit($address, ttl: $has('with-ttl') ? 60 : null, hit: $has('resumed') ? 'key' : null);
    $arguments = $has('with-arguments') ? ['a', 'size' => 2] : [];
    if (!$has('in-block')) {
        $instance = Instance::open($hit, ...$arguments);
        return 'ok';
    }
    try {
        return Instance::with($hit, 'block', ...$arguments);
    } catch (DomainException) {
        return 'ok';
    }
}

function run(?Instance &$instance, string $command, string $word = '', string ...$words): string
{
    switch ($command) {
        case 'abilities':
            return 'abilities list no-block sessions';
        case 'open':
            return open($instance, hex2bin($word), ...$words);
        case 'send':
            $value = $word === 'bytes' ? array_map(fn ($data) => new Bytes($data), sample($word)) : sample($word);
            return json_encode($instance->call('is_sample', $word, value: $value));
        case 'fetch':
            return json_encode(serialize($instance->call('sample', $word)) === serialize(sample($word)));
        case 'relay':
            $instance->call('echo', $instance->call('sample', 'any'));
            return 'ok';
        case 'call':
            return 'text ' . toHex($instance->call($word, 'b', size: 3));
        case 'handle':
            $thing = $instance->call('make', 'a');
            return 'text ' . toHex($thing->call('name') . $instance->call('name_of', $thing));
        case 'items':
            return implode(' ', ['items', ...$instance->call('count', 2)]);
        case 'signatures':
            return 'text ' . toHex(implode(';', $instance->signatures()));
        case 'restore':
            return 'text ' . toHex($instance->restore(hex2bin($word))->call('name'));
        case 'close':
            $instance?->close();
            return 'ok';
    }
    throw new LogicException("unknown command $command");
}

function answer(?Instance &$instance, string $line): string
{
    try {
        return run($instance, ...explode(' ', trim($line)));
    } catch (Raised $error) {
        return "raised $error->type " . toHex($error->traceback);
    } catch (Failed $error) {
        return "failed $error->code " . toHex($error->reason);
    } catch (Exception $error) {
        return 'error ' . toHex($error->getMessage());
    }
}

setlocale(LC_ALL, '');

// A warning must not pass as a refusal.
set_error_handler(fn (int $level, string $message) => exit("warning $message\n"));
$instance = null;
while (($line = fgets(STDIN)) !== false) {
    echo answer($instance, $line), "\n";
}
