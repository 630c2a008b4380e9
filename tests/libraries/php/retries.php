<?php

/** A page of test_basics.py: php retries.php ADDRESS. The listener has no worker. */

declare(strict_types=1);

use Zhit\Busy;
use Zhit\Hit;

require __DIR__ . '/../../../libraries/php/zhit.php';
require __DIR__ . '/checks.php';

$refuse = fn ($file) => thrown(Busy::class, '', fn () => iterator_to_array((new Hit($argv[1]))->stream($file)));
$data = random_bytes(3000000);

foreach ([fopen('upload', 'w+b'), tmpfile(), fopen('php://temp', 'w+b'), fopen('php://memory', 'w+b')] as $file) {
    fwrite($file, "head$data");
    fseek($file, strlen('head'));
    $refuse($file);
    same(md5(stream_get_contents($file)), md5($data));
}

$filtered = fopen('php://filter/read=string.rot13/resource=upload', 'rb');
$refuse($filtered);
same(ftell($filtered), 0);

$pieces = (fn () => yield throw new LogicException('the generator has started'))();
$refuse($pieces);

echo "done\n";
