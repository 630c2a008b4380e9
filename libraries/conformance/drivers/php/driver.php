<?php

/** The driver of the PHP client. libraries/conformance/README.md describes its commands. */

declare(strict_types=1);

use Zhit\Busy;
use Zhit\Failed;
use Zhit\Hit;
use Zhit\Lost;

require __DIR__ . '/../../../php/zhit.php';

const PERIOD = 251;

function toHex(?string $bytes): string
{
    return ($bytes ?? '') === '' ? '-' : bin2hex($bytes);
}

function fromHex(string $word): string
{
    return $word === '-' ? '' : hex2bin($word);
}

function pattern(int $start, int $length): string
{
    static $period;
    $period ??= implode(array_map('chr', range(0, PERIOD - 1)));
    return substr(str_repeat($period, intdiv($length, PERIOD) + 2), $start % PERIOD, $length);
}

/** @return Generator<int, string> */
function pieces(int $length, int $size): Generator
{
    for ($start = 0; $start < $length; $start += $size) {
        yield pattern($start, min($size, $length - $start));
    }
}

/** @return Generator<int, string> */
function trickle(): Generator
{
    while (true) {
        usleep(10000);
        yield "\0";
    }
}

/** @param iterable<string> $pieces */
function sum(iterable $pieces): string
{
    $length = 0;
    $adler = hash_init('adler32');
    foreach ($pieces as $piece) {
        $length += strlen($piece);
        hash_update($adler, $piece);
    }
    return "sum $length " . hexdec(hash_final($adler));
}

function open(string $addresses, string ...$words): Hit
{
    $options = [];
    foreach ($words as $word) {
        [$name, $value] = explode('=', $word, 2);
        $options[$name] = in_array($name, ['wait', 'timeout', 'ttl'], true) ? $value / 1000 : fromHex($value);
    }
    return new Hit(fromHex($addresses), ...$options);
}

function run(?Hit &$hit, string $command, string ...$words): string
{
    if ($command === 'open' || $command === 'close') {
        $hit?->close();
        $hit = $command === 'open' ? open(...$words) : $hit;
        return 'ok';
    }
    return match ($command) {
        'abilities' => 'abilities trickle announce verdict' . (extension_loaded('openssl') ? ' tls' : ''),
        'ask' => 'reply ' . toHex($hit->ask(fromHex($words[0]))),
        'large' => sum([$hit->ask(pattern(0, (int) $words[0]))]),
        'stream' => sum($hit->stream(pieces((int) $words[0], (int) $words[1]))),
        'trickle' => sum($hit->stream(trickle())),
        'key' => 'key ' . toHex($hit->key),
    };
}

// The library must cause no warning, not even a silenced one.
set_error_handler(static function (int $level, string $message): void {
    fwrite(STDERR, "$message\n");
    exit(1);
});

$hit = null;
while (($line = fgets(STDIN)) !== false) {
    try {
        $answer = run($hit, ...explode(' ', rtrim($line)));
    } catch (Failed $error) {
        $answer = "failed $error->code " . toHex($error->reason);
    } catch (Busy $error) {
        $answer = "busy $error->code " . toHex($error->reason);
    } catch (Lost $error) {
        $answer = "lost $error->code $error->answered $error->mayHaveRun " . toHex($error->reason);
    } catch (Exception $error) {
        $answer = 'error ' . toHex($error->getMessage());
    }
    echo $answer, "\n";
}
