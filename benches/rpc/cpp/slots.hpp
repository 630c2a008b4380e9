// Gives Ice and gRPC the guarantee of zhit: a session has one thread to itself, and waits until a thread is free.
#pragma once
#include "library.hpp"

#include <condition_variable>
#include <functional>
#include <future>
#include <memory>
#include <mutex>
#include <queue>
#include <thread>

template <class T> class Queue {
  public:
    void push(T item) {
        {
            std::lock_guard held(mutex);
            items.push(std::move(item));
        }
        filled.notify_one();
    }

    T pop() {
        std::unique_lock held(mutex);
        filled.wait(held, [this] { return !items.empty(); });
        T item = std::move(items.front());
        items.pop();
        return item;
    }

  private:
    std::mutex mutex;
    std::condition_variable filled;
    std::queue<T> items;
};

using Step = std::function<void(library::Cart &)>;
using Session = Queue<Step>; // An empty step ends it.

// Returns after the step has run, so the step may use the caller's memory.
inline void run(Session &session, Step step) {
    auto task = std::make_shared<std::packaged_task<void(library::Cart &)>>(std::move(step));
    auto result = task->get_future();
    session.push([task](library::Cart &cart) { (*task)(cart); });
    result.get();
}

// The threads last as long as the process.
class Slots {
  public:
    explicit Slots(int count) {
        while (count-- > 0) {
            std::thread(&Slots::serve, this).detach();
        }
    }

    std::shared_ptr<Session> open() {
        auto session = std::make_shared<Session>();
        waiting.push(session);
        return session;
    }

  private:
    void serve() {
        while (auto session = waiting.pop()) {
            library::Cart cart;
            while (Step step = session->pop()) {
                step(cart);
            }
        }
    }

    Queue<std::shared_ptr<Session>> waiting;
};
