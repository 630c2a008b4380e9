// The server of test_cut_streams.py. Each method records how it has ended.
#include "zhit.hpp"

#include <future>
#include <sstream>

// One shared library of test_cut_streams.py, compiled as C and as C++. It calls `step` until that returns 0.
extern "C" void repeat_in_c(int (*step)(void *), void *data);
void repeat_in_cpp(int (*step)(void *), void *data);

namespace {

std::string ending;

template <class Body> auto recorded(Body body) {
    return [body](std::istream &data) {
        try {
            ending = body(data);
        } catch (const std::runtime_error &) {
            ending = "unwound";
            throw;
        }
    };
}

std::string copy(std::istream &data) {
    std::stringstream copied;
    copied << data.rdbuf();
    return data.bad() ? "bad" : "went on";
}

std::string read_all(std::istream &data) {
    data.ignore(std::numeric_limits<std::streamsize>::max());
    return data.bad() ? "bad" : "went on";
}

std::string read_through_another(std::istream &data) {
    std::istream another(data.rdbuf());
    return read_all(another);
}

// NOLINTNEXTLINE(bugprone-exception-escape): like a C library's callback, it must get no exception.
std::string read_in_callback(std::istream &data) noexcept {
    data.exceptions(std::ios::goodbit);
    return read_all(data);
}

std::string copy_without_exceptions(std::istream &data) {
    data.exceptions(std::ios::goodbit);
    return copy(data);
}

std::string read_on_another_thread(std::istream &data) {
    return std::async(std::launch::async, read_all, std::ref(data)).get();
}

std::string drain_in_destructor(std::istream &data) {
    auto drain = [](std::istream *rest) { read_through_another(*rest); };
    std::unique_ptr<std::istream, decltype(drain)> draining(&data, drain);
    return read_all(data);
}

int skip_some(void *data) {
    return static_cast<std::istream *>(data)->ignore(1000).good();
}

std::string unwind_c(std::istream &data) {
    repeat_in_c(skip_some, &data);
    return "went on";
}

std::string unwind_c_on_another_thread(std::istream &data) {
    return std::async(std::launch::async, unwind_c, std::ref(data)).get();
}

std::string catch_outside_c(std::istream &data) {
    try {
        return unwind_c(data);
    } catch (const std::runtime_error &) {
        return "caught";
    }
}

std::string unwind_cpp(std::istream &data) {
    repeat_in_cpp(skip_some, &data);
    return "went on";
}

std::string go_bad_in_c(std::istream &data) {
    data.exceptions(std::ios::goodbit);
    repeat_in_c(skip_some, &data);
    return data.bad() ? "bad" : "went on";
}

std::string carry_around_c(std::istream &data) {
    static std::exception_ptr saved;
    auto step = [](void *stream) {
        try {
            return skip_some(stream);
        } catch (...) {
            saved = std::current_exception();
            return 0;
        }
    };
    repeat_in_c(step, &data);
    if (saved) {
        std::rethrow_exception(std::exchange(saved, nullptr));
    }
    return "went on";
}

// NOLINTNEXTLINE(bugprone-exception-escape): like a C library's callback, it must get no exception.
void write_in_callback(std::ostream &out) noexcept {
    repeat_in_c([](void *to) { return int{(*static_cast<std::ostream *>(to) << std::string(1000, 'x')).good()}; },
                &out);
    out << "trailer" << std::flush;
    ending = "bad";
}

void write_with_exceptions(std::ostream &out) {
    ending = "unwound";
    for (out.exceptions(std::ios::badbit);;) {
        out << std::string(1000, 'x');
    }
}

} // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception should end this test server.
int main() {
    zhit::server server;
    server.function("ending()", [] { return std::exchange(ending, ""); });
    server.function("copy(data)", recorded(copy));
    server.function("read_through_another(data)", recorded(read_through_another));
    server.function("read_in_callback(data)", recorded(read_in_callback));
    server.function("copy_without_exceptions(data)", recorded(copy_without_exceptions));
    server.function("read_on_another_thread(data)", recorded(read_on_another_thread));
    server.function("drain_in_destructor(data)", recorded(drain_in_destructor));
    server.function("unwind_c(data)", recorded(unwind_c));
    server.function("unwind_c_on_another_thread(data)", recorded(unwind_c_on_another_thread));
    server.function("catch_outside_c(data)", recorded(catch_outside_c));
    server.function("unwind_cpp(data)", recorded(unwind_cpp));
    server.function("go_bad_in_c(data)", recorded(go_bad_in_c));
    server.function("carry_around_c(data)", recorded(carry_around_c));
    server.function("pid()", getpid);
    server.function("write_in_callback()", write_in_callback);
    server.function("write_with_exceptions()", write_with_exceptions);
    server.function("spoil(throws)", [](bool throws, std::ostream &out) {
        (out << "half").setstate(std::ios::badbit);
        if (throws) {
            throw zhit::error("Own", "the method's error");
        }
    });
    server.function("seek()", [](std::ostream &out) noexcept { ending = out.seekp(0).bad() ? "bad" : "went on"; });
    return server.serve();
}
