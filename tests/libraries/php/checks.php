<?php

/** What the pages calls.php and methods.php share. */

declare(strict_types=1);

function same(mixed $got, mixed $expected): void
{
    if ($got !== $expected) {
        throw new LogicException('expected ' . var_export($expected, true) . ', got ' . var_export($got, true));
    }
}

function thrown(string $class, string $text, callable $work): Exception
{
    try {
        $work();
    } catch (Exception $error) {
        $message = $error->getMessage();
        same([$error::class, str_contains($message, $text) ? $text : $message], [$class, $text]);
        return $error;
    }
    throw new LogicException("expected $class");
}
