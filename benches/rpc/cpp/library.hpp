// The library behind all servers. Its methods cost next to nothing, because the section compares the ways to call them.
#pragma once
#include <cstdint>
#include <string>
#include <vector>

namespace library {

constexpr int article_count = 1000;
constexpr int piece_bytes = 1'000'000;
constexpr int period = 250; // Each byte of a stream is its position modulo this.

struct Article {
    int number;
    std::string title;
    double price;
    bool available;
};

inline const std::vector<Article> articles = [] {
    std::vector<Article> list;
    for (int number = 0; number < article_count; number++) {
        list.push_back({number, "article " + std::to_string(number), number / 7.0, number % 3 == 0});
    }
    return list;
}();

// Downloads consist of such pieces.
inline const std::string piece = [] {
    std::string bytes;
    while (bytes.size() < piece_bytes) {
        bytes += static_cast<char>(bytes.size() % period);
    }
    return bytes;
}();

template <class Numbers> void halve(Numbers &values) {
    for (double &value : values) {
        value /= 2;
    }
}

class Cart {
  public:
    double put(const std::string &title, int amount, double price) {
        return sum += title.empty() ? 0 : amount * price;
    }

    // Returns the size of the upload so far. A piece counts only if its first and last byte are right.
    int64_t store(const void *start, int64_t size) {
        auto bytes = static_cast<const uint8_t *>(start);
        if (size > 0 && bytes[0] == stored % period && bytes[size - 1] == (stored + size - 1) % period) {
            stored += size;
        }
        return stored;
    }

  private:
    double sum = 0;
    int64_t stored = 0;
};

} // namespace library
