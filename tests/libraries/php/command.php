<?php

/**
 * Sends requests in one Hit and prints the replies: command.php ADDRESSES REQUEST...
 * For TLS, set ZHIT_CERTIFICATE and ZHIT_CA.
 */

declare(strict_types=1);

require __DIR__ . '/../../../libraries/php/zhit.php';

$hit = new Zhit\Hit($argv[1], certificate: getenv('ZHIT_CERTIFICATE') ?: null, ca: getenv('ZHIT_CA') ?: null);
foreach (array_slice($argv, 2) as $request) {
    echo $hit->ask($request), "\n";
}
