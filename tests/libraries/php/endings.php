<?php

/** A page of test_calls.py: endings.php ADDRESS. One process serves four slots. */

declare(strict_types=1);

use Zhit\Failed;
use Zhit\Hit;
use Zhit\Instance;
use Zhit\Lost;

require __DIR__ . '/../../../libraries/php/zhit.php';
require __DIR__ . '/checks.php';

// Closing waits for a destructor, whether or not the page still holds its handle.
foreach (['held', 'dropped'] as $name) {
    $server = Instance::open($argv[1]);
    $report = $server->call('report', $name);
    $report = $name === 'held' ? $report : null;
    $server->close();
    same(file_get_contents($name), 'whole');
    $server->close();
}

// The stalled call goes on until the file exists, so a close() that waited would fail with its own timeout.
$server = Instance::open(new Hit($argv[1], timeout: 1));
$doc = $server->call('load');
same(thrown(Failed::class, '', fn () => $server->call('stall', 'go'))->code, 124);
$server->close();
touch('go');

// Only a page that has not heard of the crash, and still had objects, gets Lost.
$open = function () use ($argv): array {
    $server = Instance::open($argv[1]);
    return [$server, $server->call('load')];
};
[[$alive, $doc], [$released], [$told, $other]] = [$open(), $open(), $open()];
$released->call('render', 1);
thrown(Lost::class, '', fn () => $told->call('crash'));
// Once the replacement serves all four slots, the listener has ended the other two Hits as well.
array_map($open, range(1, 4));
thrown(Lost::class, '', fn () => $alive->close());
$released->close();
$told->close();
echo "passed\n";
