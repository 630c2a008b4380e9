<?php

// The client in PHP. clients.py describes the commands.

declare(strict_types=1);

require $argv[2];

$text = fn (int $count): string => str_repeat('0123456789', intdiv($count, 10));
$containers = [
    'Bytes' => ['bytes', fn (int $count) => new Zhit\Bytes($text($count))],
    'array of int' => ['i32', fn (int $count) => array_map(fn (int $i) => $i % 100, range(1, $count))],
    'array of float' => ['f64', fn (int $count) => array_map(fn (int $i) => $i * 0.37, range(1, $count))],
    'string' => ['text', $text],
];
$server = Zhit\Instance::open($argv[1]);

echo json_encode(array_map(fn (array $container) => $container[0], $containers)), "\n";
while ($line = fgets(STDIN)) {
    $words = explode("\t", trim($line));
    memory_reset_peak_usage();
    $before = memory_get_usage();
    if ($words[0] === 'prepare') {
        [$item, $make] = $containers[$words[1]];
        [$method, $count] = ["$words[2]_$item", (int) $words[3]];
        $value = $words[2] === 'down' ? $count : $make($count);
    } elseif ($words[0] === 'call') {
        try {
            $result = $server->call($method, $value);
        } catch (InvalidArgumentException | Zhit\Raised) {
            echo "\"refused\"\n";
            continue;
        }
        if ((is_string($result) ? strlen($result) : (is_array($result) ? count($result) : $result)) !== $count) {
            throw new LogicException('cannot measure: a result is wrong');
        }
        unset($result);
    }
    echo memory_get_peak_usage() - $before, "\n";
}
