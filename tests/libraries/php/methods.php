<?php

/** Calls the C server libraries/conformance/drivers/c-methods: methods.php ADDRESS */

declare(strict_types=1);

use Zhit\Bytes;
use Zhit\Hit;
use Zhit\Instance;
use Zhit\Lost;
use Zhit\Raised;

require __DIR__ . '/../../../libraries/php/zhit.php';
require __DIR__ . '/checks.php';

set_error_handler(fn (int $level, string $message) => throw new Error($message));
$server = Instance::open($argv[1]);

same(in_array('Thing.part(text name)', $server->signatures(), true), true);

// Values.
same($server->call('nothing'), null);
same($server->call('echo_int64', PHP_INT_MIN), PHP_INT_MIN);
same($server->call('echo_double', 2), 2.0);
same($server->call('echo_bytes', new Bytes("\0\xff")), "\0\xff");
same($server->call('subtract', b: 2, a: 7), 5);
same($server->call('divide', 7, b: 2), [3, 1]);
same($server->call('upper', new Bytes('abc')), [3, 'ABC']);

// Arrays.
same($server->call('echo_ints', []), []);
same($server->call('echo_int64s', [1, PHP_INT_MAX]), [1, PHP_INT_MAX]);
same($server->call('echo_doubles', values: [0.5, 2, INF]), [0.5, 2.0, INF]);

// Errors.
same(thrown(Raised::class, 'cannot divide 7 by 0', fn () => $server->call('divide', 7, 0))->type, 'DivisionByZero');
same(thrown(Raised::class, 'value', fn () => $server->call('echo_int', '1'))->type, 'TypeError');
same(thrown(Raised::class, 'sides', fn () => $server->call('volume', [1, 2]))->type, 'ValueError');

// Handles.
$thing = $server->call('make', 'a');
same($thing->class, 'native:Thing');
same($server->call('name_of', thing: $thing), 'a');
$part = $thing->call('part', 'b');
unset($thing);
same([$part->call('name'), $server->call('destroyed')], ['a/b', '']);
unset($part);
same($server->call('destroyed'), 'b a ');

// A session gets the last releases of each page.
$key = null;
foreach (['', 'last ', 'last '] as $destroyed) {
    $hit = new Hit($argv[1], ttl: 60, hit: $key);
    $page = Instance::open($hit);
    same($page->call('destroyed'), $destroyed);
    $page->call('make', 'last');
    $page->close();
    $key ??= $hit->key;
}

thrown(Lost::class, '', fn () => $server->call('crash'));
$server->close();
echo "passed\n";
