<?php

// The page of test_calls.py: large.php ADDRESS.

declare(strict_types=1);

use Zhit\{Bytes, Instance};

require __DIR__ . '/../../../libraries/php/zhit.php';

$server = Instance::open($argv[1]);
ini_set('memory_limit', '80M');
$size = strlen($server->call('zeros', 60_000_000));

$chunks = array_map(fn (int $size): string => str_repeat(md5("$size"), $size), [100_000, 0, 1, 40_000]);
$isSame = $server->call('chunks', array_map(fn (string $chunk) => new Bytes($chunk), $chunks)) === $chunks;
ini_set('memory_limit', '100M');
echo $size, ' ', var_export($isSame, true), ' ', strlen($server->call('text', 'abcdefg', 10_000_000)), "\n";
