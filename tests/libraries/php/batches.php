<?php

/** A page of test_calls.py: batches.php ADDRESS */

declare(strict_types=1);

require __DIR__ . '/../../../libraries/php/zhit.php';
require __DIR__ . '/checks.php';

set_error_handler(fn (int $level, string $message) => throw new Error($message));
$server = Zhit\Instance::open($argv[1]);

$tokens = $server->call('tokens', 100);
$tokens->next();
[, $second] = $tokens->current();
same($server->call('alive'), 15);
unset($tokens);
same([$server->call('alive'), $second->call('number')], [1, 1]);

foreach ([0, 16, 100] as $count) {
    same(array_column(iterator_to_array($server->call('tokens', $count)), 0), $count ? range(0, $count - 1) : []);
}

$span = new Zhit\Value('timedelta', [-1, 86398, 500000]);
[$time, $returned] = $server->call('later', new DateTimeImmutable('@0'), $span);
same([$time->format(DATE_RFC3339_EXTENDED), (array) $returned], ['1969-12-31T23:59:58.500+00:00', (array) $span]);

$server->close();
echo "passed\n";
