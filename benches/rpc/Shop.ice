// cpp/library.hpp for Ice. "amd" lets the session's thread reply, and "cpp:array" avoids a copy.
module Shop {
    struct Article {
        int number;
        string title;
        double price;
        bool available;
    }
    sequence<Article> Articles;
    sequence<byte> Bytes;
    ["python:array.array"] sequence<double> Numbers;

    ["amd"] interface Cart {
        double put(string title, int amount, double price);
        Articles catalog();
        Numbers halve(Numbers values);
        ["cpp:array"] Bytes echo(["cpp:array"] Bytes body);
        long store(["cpp:array"] Bytes piece);
        ["cpp:array"] Bytes fetch();
        void close();
    }

    ["amd"] interface Carts {
        Cart* open();
    }
}
