<?php

/** The PHP caller of test_endings.py. Its first argument is the path of the client. */

declare(strict_types=1);

use Zhit\Failed;
use Zhit\Hit;
use Zhit\Instance;
use Zhit\Lost;
use Zhit\Raised;

require $argv[1];

function work(Instance $instance, string $ending): void
{
    if ($ending === 'no-call' || $ending === 'restore') { // Opening shows that the server has methods.
        return;
    }
    $instance->call('pay');
    if ($ending === 'throw') {
        throw new DomainException();
    }
    if ($ending === 'fail' || $ending === 'crash') {
        $instance->call($ending);
    }
    if ($ending === 'timeout') {
        try {
            $instance->call('hang');
        } catch (Failed) {
            return;
        }
    }
}

function beginSession(string $address, string $label): string
{
    $hit = new Hit($address, label: $label, ttl: '10m');
    $instance = Instance::open($hit);
    $instance->call('pay');
    $instance->close();
    return $hit->key;
}

function inBlock(Hit $hit, callable $work): void
{
    if (method_exists(Instance::class, 'with')) {
        Instance::with($hit, $work);
        return;
    }
    // Needed by: 0.18.0, which has no block, and commits in close().
    $instance = Instance::open($hit);
    $work($instance);
    $instance->close();
}

function blockWithTtl(string $address, string $label, string $ending): void
{
    $key = beginSession($address, $label);
    try {
        inBlock(new Hit($address, label: $label, hit: $key, ttl: '10m'), fn ($instance) => work($instance, $ending));
    } finally {
        inBlock(new Hit($address, label: $label, hit: $key), fn () => null);
    }
}

function run(string $timeout, string $address, string $label, string $place, string $ending): void
{
    if ($place === 'ttl-block') {
        blockWithTtl($address, $label, $ending);
        return;
    }
    $key = str_starts_with($place, 'session') ? beginSession($address, $label) : null;
    $hit = new Hit($address, label: $label, hit: $key, timeout: $ending === 'timeout' ? $timeout : null);
    if (str_ends_with($place, 'block')) {
        inBlock($hit, fn (Instance $instance) => work($instance, $ending));
        return;
    }
    $instance = Instance::open($hit);
    try {
        work($instance, $ending);
    } finally {
        $instance->close();
    }
}

function describe(Throwable $error): string
{
    return match (true) {
        $error instanceof DomainException => 'own error',
        $error instanceof Raised => $error->type,
        $error instanceof Failed => "Failed $error->code",
        $error instanceof Lost => 'Lost',
        str_contains($error->getMessage(), 'Instance::with') => 'refused',
        default => $error->getMessage(),
    };
}

foreach (array_slice($argv, 3) as $scene) {
    try {
        run($argv[2], ...explode(',', $scene));
        echo "ok\n";
    } catch (Throwable $error) {
        echo describe($error), "\n";
    }
    unset($error); // Its trace may keep the Hit open.
}
