<?php

/** A resumed session can use its handles. test_calls.py runs this with the servers of ../dotnet/shops.py. */

declare(strict_types=1);

use Zhit\{Hit, Instance, Raised};

require __DIR__ . '/../../../libraries/php/zhit.php';
require __DIR__ . '/checks.php';

$hit = new Hit($argv[1], ttl: 600);
$shop = Instance::open($hit);
$earlier = $shop->call('cart');
$cart = $shop->call('cart');
$cart->call('put', 1, 0.5);
$text = $cart->save();
same(preg_match('/^' . substr(hash('sha256', $hit->key), 0, 32) . '\.\d+\.(shop|native):Cart$/', $text), 1);
unset($cart);
$shop->close();

// Neither the destructors nor the end of a web request release a stored handle.
foreach ([1.5, 2.5] as $total) {
    $shop = Instance::open(new Hit($argv[1], ttl: 600, hit: $hit->key));
    same($shop->restore($text)->call('put', 1, 1.0), $total);
    same([$shop->call('total', $shop->restore($text)), $shop->call('total', $earlier)], [$total, 0.0]);
    same($shop->restore($text)->save(), $text);
    $shop->close();
}
same(file_get_contents('log'), '');

$shop = Instance::open(new Hit($argv[1], ttl: 600, hit: $hit->key));
thrown(InvalidArgumentException::class, 'malformed', fn () => $shop->restore(substr($text, 1)));
$cart = $shop->restore($text);
$cart->release();
$shop->restore($text)->release();
thrown(InvalidArgumentException::class, 'after its release()', fn () => $cart->call('put', 1, 1.0));
$shop->close();

Instance::with(new Hit($argv[1], hit: $hit->key), function (Instance $shop) use ($text): void {
    thrown(Raised::class, '', fn () => $shop->call('total', $shop->restore($text)));
});
echo file_get_contents('log');

$refuse = function (Instance $other) use ($text, $earlier): void {
    thrown(InvalidArgumentException::class, 'belongs to another Hit', fn () => $other->restore($text));
    thrown(InvalidArgumentException::class, 'another instance owns it', fn () => $other->call('total', $earlier));
};
Instance::with($argv[1], function (Instance $other) use ($refuse): void {
    $refuse($other);
    thrown(LogicException::class, 'start a session', fn () => $other->call('cart')->save());
});
$refuse(Instance::open(new Hit($argv[1], ttl: 600)));
