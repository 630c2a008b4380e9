/* A server with a cache in each process. The file `trouble-PID` makes that process raise, crash or exit in a broadcast.
 */

#include "zhit.hpp"

#include <csignal>
#include <fstream>
#include <mutex>

namespace {

struct Usage {
    std::string owner;
    std::vector<double> loads;
};

struct Outcome {
    std::map<std::string, size_t> values;
    std::map<std::string, std::string> failed;
};

struct Locked : std::exception {};

std::mutex mutex;
std::vector<std::string> cache;

std::string own_file(const std::string &name) {
    return name + "-" + std::to_string(getpid());
}

size_t drop_cache(const std::string &prefix) {
    std::string trouble;
    std::ifstream(own_file("trouble")) >> trouble;
    if (trouble == "raise") {
        throw zhit::error("Locked", "the cache is locked");
    }
    if (trouble == "crash") {
        static_cast<void>(raise(SIGKILL));
    }
    if (trouble == "exit") {
        _exit(0);
    }
    std::lock_guard<std::mutex> guard(mutex);
    std::vector<std::string> kept;
    for (const std::string &key : cache) {
        if (key.rfind(prefix, 0) != 0) {
            kept.push_back(key);
        }
    }
    size_t dropped = cache.size() - kept.size();
    cache = std::move(kept);
    std::ofstream(own_file("dropped")) << prefix; /* lets the tests check the effect without zhit */
    return dropped;
}

Outcome try_to_clear(const std::string &prefix) {
    try {
        return {zhit::ask_all<size_t>("drop_cache", prefix), {}};
    } catch (const zhit::incomplete<size_t> &partial) {
        return {partial.values, partial.failed};
    }
}

void in_c(zhit_call *call) {
    zhit_return_int(call, 7);
}

int ask_in_plain_text(zhit_call *call, const std::string &request) {
    int code = -1;
    free(zhit_broadcast(zhit_hit_of(call), request.c_str(), &code));
    return code;
}

const zhit_method rows[] = {{"in_c()", in_c}, {nullptr, nullptr}};

} // namespace

int main() {
    cache = {"tiles/1", "tiles/2", "fonts/1"};
    std::ofstream(own_file("server")) << getenv("ZHIT_HOST");
    zhit::server server;
    server.options.broadcasts = rows;
    server.record<Usage>("Usage").field("owner", &Usage::owner).field("loads", &Usage::loads);
    server.record<Outcome>("Outcome").field("values", &Outcome::values).field("failed", &Outcome::failed);
    server.exception<Locked>("Locked");

    server.broadcast("drop_cache(prefix)", drop_cache);
    server.broadcast("echo(usage, factor)", [](Usage usage, int factor) {
        usage.loads.push_back(factor);
        return usage;
    });
    server.broadcast("lock()", [] { throw Locked(); });
    server.broadcast("nothing()", [] {});
    server.broadcast("count(bytes)", [](const std::vector<uint8_t> &bytes) { return bytes.size(); });
    server.broadcast("text(size)", [](size_t size) { return std::string(size, 'x'); });
    server.broadcast("ask_again()", [] { zhit::ask_all("nothing"); });

    server.function("pid()", [] { return getpid(); });
    server.function("clear(prefix)",
                    [](const std::string &prefix) { return zhit::ask_all<size_t>("drop_cache", prefix); });
    server.function("try_to_clear(prefix)", try_to_clear);
    server.function("ask(method)", [](const std::string &method) { return zhit::ask_all(method).size(); });
    server.function("ask_with_a_record()", [] { return zhit::ask_all<Usage>("echo", Usage{"Zoë\n", {0.5}}, 3); });
    server.function("ask_in_latin1()", [] { return zhit::ask_all<size_t>("drop_cache", "Zo\xeb"); });
    server.function("ask_for_text()", [] { return zhit::ask_all<std::string>("in_c"); });
    server.function("send_bytes(size)",
                    [](size_t size) { return zhit::ask_all<size_t>("count", std::vector<uint8_t>(size, 200)); });
    server.function("fetch_text(size)", [](size_t size) { zhit::ask_all("text", size); });
    server.function("ask_in_plain_text(request)", ask_in_plain_text);
    return server.serve();
}
