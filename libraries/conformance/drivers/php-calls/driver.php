<?php

/** The driver of Zhit\Instance. libraries/conformance/README.md describes its commands. */

declare(strict_types=1);

use Zhit\Bytes;
use Zhit\Failed;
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

function run(string $command, string $word = '', string $withArguments = ''): string
{
    static $instance;
    switch ($command) {
        case 'abilities':
            return 'abilities list drop';
        case 'open':
            $instance = $withArguments ? Instance::open(hex2bin($word), 'a', size: 2) : Instance::open(hex2bin($word));
            return 'ok';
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
        case 'drop':
            $instance = null;
            return 'ok';
        case 'close':
            $instance?->close();
            return 'ok';
    }
    throw new LogicException("unknown command $command");
}

setlocale(LC_ALL, '');

// A warning must not pass as a refusal.
set_error_handler(fn (int $level, string $message) => exit("warning $message\n"));
while (($line = fgets(STDIN)) !== false) {
    try {
        echo run(...explode(' ', trim($line))), "\n";
    } catch (Raised $error) {
        echo "raised $error->type ", toHex($error->traceback), "\n";
    } catch (Failed $error) {
        echo "failed $error->code ", toHex($error->reason), "\n";
    } catch (Exception $error) {
        echo 'error ', toHex($error->getMessage()), "\n";
    }
}
