<?php

/** A page of test_commits.py: commits.php SCENARIO ADDRESS. It prints how each case ends. */

declare(strict_types=1);

use Zhit\{Failed, Hit, Instance, Raised};

require __DIR__ . '/../../../libraries/php/zhit.php';
require __DIR__ . '/checks.php';

function report(string $name, callable $work): void
{
    try {
        $outcome = 'returned ' . json_encode($work());
    } catch (Throwable $error) {
        $outcome = $error::class . ': ' . strtok($error->getMessage(), "\n");
    }
    echo "$name: $outcome\n";
}

function block(string $name, Hit|string $hit, callable $work, mixed ...$arguments): void
{
    report($name, fn () => Instance::with($hit, $work, ...$arguments));
}

function blocks(string $address): void
{
    block('normal', $address, fn (Instance $shop) => $shop->call('sum', [1, 2.5]));
    block('caught', $address, fn ($shop) => thrown(Raised::class, 'sold out', fn () => $shop->call('fail'))->type);
    block('raised', $address, fn ($shop) => $shop->call('fail'));
    block('own', $address, fn () => throw new Error('own'));
    block('commit fails', $address, fn () => null, 'exit');
    block('rollback fails', $address, fn () => throw new Error('own'), fault: 'exit');
    block('open fails', $address, fn ($shop) => $shop->call('note', 'never'), 'open');
    block('closed', $address, fn ($shop) => $shop->close());
    report('outside', fn () => Instance::open($address));
    $stall = fn ($shop) => thrown(Failed::class, '', fn () => $shop->call('stall'));
    block('timeout', new Hit($address, timeout: 2), $stall);
    touch('go');
    block('next', $address, fn () => null);
    block('ttl', new Hit($address, ttl: 600), fn ($shop) => $shop->call('note', 'never'));
}

function sessions(string $address): void
{
    $resume = function () use ($address): Hit {
        $first = new Hit($address, ttl: 600);
        Instance::open($first)->close();
        return new Hit($address, hit: $first->key);
    };
    block('call', $resume(), fn ($shop) => $shop->call('note', 'a'));
    block('no call', $resume(), fn () => null);
    block('own', $resume(), fn () => throw new Error('own'));
    block('arguments', $resume(), fn () => null, 'exit');
    report('outside', fn () => Instance::open($resume())->call('note', 'never'));
    report('abandoned', fn () => Instance::open($resume())->close());
    block('next', $address, fn () => null);
}

function cleanup(string $address): void
{
    block('block', $address, fn ($shop) => $shop->call('spoil') && null);
    block('own', $address, fn ($shop) => [$shop->call('spoil'), throw new Error('own')]);

    // The last web request has seen no handle.
    $resume = function () use ($address): Instance {
        $first = new Hit($address, ttl: 600);
        $shop = Instance::open($first);
        $shop->call('spoil')?->save();
        $shop->close();
        return Instance::open(new Hit($address, hit: $first->key));
    };
    $shop = $resume();
    $shop->call('note', 'a');
    report('session', fn () => $shop->close());
    report('no call', fn () => $resume()->close());
}

/** The program exits with the number in its last request. It ignores the end of its input after "hang". */
function verdicts(string $address): void
{
    report('clean', fn () => Hit::with($address, fn (Hit $hit) => $hit->ask('0')));
    report('with', fn () => Hit::with($address, fn (Hit $hit) => $hit->ask('3')));
    report('own', fn () => Hit::with($address, fn (Hit $hit) => [$hit->ask('3'), throw new Error('own')]));
    report('destructor', fn () => (new Hit($address))->ask('3'));
    report('deadline', fn () => Hit::with($address, fn (Hit $hit) => $hit->ask('hang'), deadline: 5));
}

/** A child that closes its copy leaves the verdict to its parent. */
function fork(string $address): void
{
    $hit = new Hit($address);
    $hit->ask('3');
    $child = pcntl_fork();
    if ($child === 0) {
        report('child', fn () => $hit->close());
        exit;
    }
    pcntl_waitpid($child, $status);
    report('parent', fn () => $hit->close());
}

$argv[1]($argv[2]);
