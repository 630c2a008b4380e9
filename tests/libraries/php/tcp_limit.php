<?php

/** Prints why a large request was lost: tcp_limit.php ADDRESS. */

declare(strict_types=1);

namespace Zhit;

require __DIR__ . '/../../../libraries/php/zhit.php';

const TCP_USER_TIMEOUT = 18;

/** The client finds this function before PHP's own, which shortens its minute to a second. */
function socket_set_option(\Socket $socket, int $level, int $name, int $value): bool
{
    $isLimit = $level === SOL_TCP && $name === TCP_USER_TIMEOUT;
    return \socket_set_option($socket, $level, $name, $isLimit ? intdiv($value, 60) : $value);
}

$files = str_starts_with($argv[1], 'tls://') ? ['certificate' => 'own.pem', 'ca' => 'ca.pem'] : [];
try {
    (new Hit($argv[1], ...$files))->ask(str_repeat('x', 30_000_000));
} catch (Lost $error) {
    echo $error->getMessage();
}
