<?php

declare(strict_types=1);

// A later PHP may print deprecations, which must not mix with the results.
ini_set('display_errors', 'stderr');
require __DIR__ . '/zhit.php';

$total = Zhit\Instance::open($argv[1]);
echo $total->call('add', 20), "\n";
echo $total->call('add', 22), "\n";
$total->close();
