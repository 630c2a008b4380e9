<?php

/** Calls the class Shop of tests/support/python/classes: calls.php ADDRESS */

declare(strict_types=1);

use Zhit\Bytes;
use Zhit\Hit;
use Zhit\Instance;
use Zhit\Lost;
use Zhit\Raised;
use Zhit\Value;

require __DIR__ . '/../../../libraries/php/zhit.php';
require __DIR__ . '/checks.php';

set_error_handler(fn (int $level, string $message) => throw new Error($message));
$address = $argv[1];
$shop = Instance::open($address, hit: 'a name that Python may use');

// Values.
same($shop->call('show', 2.0, [], new stdClass(), method: 'GET'), "((2.0, [], {}), {'method': 'GET'})");
same($shop->call('show', (object) ['1' => 2], [1 => 2]), "(({'1': 2}, {1: 2}), {})");
same($shop->call('show', new Value('tuple', [new Bytes('a')])), "(((b'a',),), {})");
same($shop->call('show', ...['$' => 'handle', 'v' => 1]), "((), {'$': 'handle', 'v': 1})");
same($shop->call('collections'), [[1, [2]], 'a']);
$large = random_bytes(3000000);
same($shop->call('echo', new Bytes($large)) === $large, true);

// Keys that look like numbers: the table in libraries/reference.md.
foreach (
    [
        ["{'2024': 5}", '{2024: 5}', (object) [2024 => 5]],
        ["{'0': 'a', '1': 'b'}", "['a', 'b']", (object) ['a', 'b']],
        ['{}', '[]', (object) []],
        ["{0: 'a', 1: 'b'}", "['a', 'b']", new Value('dict', [[0, 'a'], [1, 'b']])],
        ["{'1': 'a', 2: 'b'}", "{1: 'a', 2: 'b'}", new Value('dict', [['1', 'a'], [2, 'b']])],
    ] as [$exact, $changed, $dict]
) {
    $result = $shop->call('echo', $dict);
    same($shop->call('show', $result, $dict instanceof Value ? $dict : (object) $result), "(($changed, $exact), {})");
}
same($shop->call('echo', (object) [2024 => 5])['2024'], 5);

// Floats keep their digits, whatever php.ini says.
ini_set('serialize_precision', '14');
ini_set('precision', '5');
$floats = [1798310345.123456, 0.1 + 0.2, 1e15, 1e17, 1e25, -1e-7, 5e-324, PHP_FLOAT_MAX, 100.0];
same($shop->call('echo', $floats), $floats);
same($shop->call('show', -0.0, new Value('complex', [0.1 + 0.2, 1.0])), '((-0.0, (0.30000000000000004+1j)), {})');
same(ini_get('serialize_precision'), '14');

// An offset keeps its seconds.
$time = $shop->call('echo', new DateTimeImmutable('1971-06-01 12:00', new DateTimeZone('Africa/Monrovia')));
same([$time->type, $time->content], ['datetime', '1971-06-01T12:00:00-00:44:30']);
same($shop->call('echo', $time)->content, $time->content);
same($shop->call('echo', new DateTime('2026-06-01 12:00 -03:30'))->format('c'), '2026-06-01T12:00:00-03:30');

// A value that cannot be sent leaves the instance usable.
$circle = new stdClass();
$circle->self = $circle;
thrown(InvalidArgumentException::class, 'new Zhit\Bytes', fn () => $shop->call('echo', "\xff"));
thrown(InvalidArgumentException::class, 'cannot send Closure', fn () => $shop->call('echo', fn () => 1));
thrown(InvalidArgumentException::class, 'nested more than 100', fn () => $shop->call('echo', $circle));

// A small value that passes a limit is refused within PHP's usual memory.
ini_set('memory_limit', '128M');
$refused = fn (string $why, mixed $value)
    => thrown(InvalidArgumentException::class, $why, fn () => $shop->call('echo', $value));
$text = str_repeat('€', 10000);
$refused('bytes of JSON', array_fill(0, 200000, $text));
$refused('bytes of JSON', array_fill(0, 200000, [$text => 1]));
$refused('bytes of JSON', array_fill(0, 10000, array_fill(0, 10000, str_repeat('a', 50))));
$refused('bytes of JSON', str_repeat("\0", 30000000));
$refused('buffers', array_fill(0, 10000, array_fill(0, 10000, new Bytes(''))));
$refused('bytes: the limit', array_fill(0, 10000, new Bytes($large)));
$wide = range(0, 200000);
$wide[0] = &$wide;
$refused('contains itself', $wide);
$wide = (object) range(0, 200000);
$wide->{0} = $wide;
$refused('contains itself', $wide);
$marker = new Value('tuple', null);
$marker->content = $marker;
$refused('contains itself', $marker);
$twice = (object) ['a' => 1];
same($shop->call('echo', [$twice, $twice]), [['a' => 1], ['a' => 1]]);
foreach (['', 'a', 'ab', 'abc'] as $start) {
    $text = $start . str_repeat('😀', 40000) . "\"\n";
    same($shop->call('echo', [$text => $text]) === [$text => $text], true);
}
$refused('not UTF-8', str_repeat("\x80", 100000));

$surrogate = new Value('str', "\xed\xb2\x80");
thrown(UnexpectedValueException::class, 'not valid Unicode', fn () => $shop->call('echo', $surrogate));

// Markers arrive as a Value, and go back unchanged. This Hit answers with the arguments of the request.
$mirror = new class ($address) extends Hit {
    public string $sent = '';

    public function askWithoutJoining(string $request): string
    {
        return str_replace('"args":', '"value":', $this->sent = $request);
    }
};
$mirrored = Instance::open($mirror);
foreach (
    [
        '"v":"12345678-1234-5678-1234-567812345678"' => new Value('uuid', '12345678-1234-5678-1234-567812345678'),
        '"attributes":{"unit":{"$":"float"' => new Value('namedtuple', ['x' => 1], ['attributes' => ['unit' => INF]]),
    ] as $json => $value
) {
    same(serialize($mirrored->call('echo', $value)), serialize([$value]));
    same(str_contains($mirror->sent, $json), true);
}
$mirrored->close();

// Exceptions.
$error = thrown(Raised::class, 'SoldOut: no fig', fn () => $shop->call('buy', 'fig'));
same([$error->type, $error->args, $error->attributes], ['SoldOut', ['no fig'], ['item' => 'fig']]);
same([$error->is('LookupError'), $error->is('shop:SoldOut'), $error->is('KeyError')], [true, true, false]);
same(str_contains($error->traceback, 'raise SoldOut(item)'), true);

// The server drops handles and generators after their last reference.
$thing = $shop->call('make', 'a');
$unstarted = $shop->call('count', 9);
$started = $shop->call('count', 9);
same([$thing->class, $started->current(), $shop->call('alive')], ['sample:Thing', 0, [1, 2]]);
$other = Instance::open($address, close_fails: true);
thrown(InvalidArgumentException::class, 'another instance', fn () => $other->call('name_of', $thing));
unset($thing, $unstarted, $started);
thrown(InvalidArgumentException::class, 'cannot send', fn () => $shop->call('echo', STDIN));
same($shop->call('alive'), [0, 0]);

// Each end frees its slot, of which there are two.
thrown(Raised::class, 'OSError: cannot flush', fn () => $other->close());
$other->close();
thrown(Lost::class, 'closed', fn () => $other->call('alive'));
$hit = new Hit($address);
thrown(Raised::class, 'TypeError', fn () => Instance::open($hit, unknown: 1));
$other = Instance::open($address);
thrown(Lost::class, '', fn () => $other->call('crash'));
$other->close();
$shop->close();
echo 'passed';
