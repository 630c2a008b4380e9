// The server of the clients in this folder. With a path as its argument, it is a plain socket instead: it reads a
// length and that many bytes, and sends the bytes back.
#include "zhit.hpp"

#include <sys/socket.h>
#include <sys/un.h>

namespace {

template <class Values> Values filled(size_t count) {
    using Item = typename Values::value_type;
    Values values(count, Item());
    for (size_t i = 0; i < count; i++) {
        values[i] = std::is_floating_point_v<Item> ? static_cast<Item>(static_cast<double>(i) * 0.37)
                                                   : static_cast<Item>(40 + i % 50);
    }
    return values;
}

template <class Values> void offer(zhit::server &server, const std::string &item) {
    server.function(("up_" + item + "(values)").c_str(), [](const Values &values) { return values.size(); });
    server.function(("down_" + item + "(count)").c_str(), filled<Values>);
    server.function(("echo_" + item + "(values)").c_str(), [](Values values) { return values; });
}

int echo_on_socket(const std::string &path) {
    sockaddr_un address{AF_UNIX, {}};
    path.copy(address.sun_path, sizeof address.sun_path - 1);
    int listener = socket(AF_UNIX, SOCK_STREAM, 0);
    if (listener < 0 || bind(listener, reinterpret_cast<sockaddr *>(&address), sizeof address) != 0 ||
        listen(listener, 1) != 0) {
        return 1;
    }
    int caller = accept(listener, nullptr, nullptr);
    std::vector<char> bytes;
    for (int32_t length = 0; caller >= 0 && recv(caller, &length, sizeof length, MSG_WAITALL) == sizeof length;) {
        bytes.resize(static_cast<size_t>(length));
        if (recv(caller, bytes.data(), bytes.size(), MSG_WAITALL) != length ||
            send(caller, bytes.data(), bytes.size(), 0) != length) {
            return 1;
        }
    }
    return 0;
}

} // namespace

int main(int count, char **words) try {
    if (count > 1) {
        return echo_on_socket(words[1]);
    }
    zhit::server server;
    offer<std::vector<char>>(server, "bytes");
    offer<std::string>(server, "text");
    offer<std::vector<int8_t>>(server, "i8");
    offer<std::vector<int16_t>>(server, "i16");
    offer<std::vector<uint16_t>>(server, "u16");
    offer<std::vector<int32_t>>(server, "i32");
    offer<std::vector<uint32_t>>(server, "u32");
    offer<std::vector<int64_t>>(server, "i64");
    offer<std::vector<uint64_t>>(server, "u64");
    offer<std::vector<float>>(server, "f32");
    offer<std::vector<double>>(server, "f64");
    return server.serve();
} catch (...) {
    return 1;
}
