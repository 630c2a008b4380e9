// The library behind gRPC. Usage: server SLOTS ADDRESS
#include "shop.grpc.pb.h"
#include "slots.hpp"

#include <grpcpp/grpcpp.h>
#include <map>

using grpc::Status;
using Call = grpc::ServerContext *;

constexpr int most_idle_threads = 16; // More than the pages at a time, so that no call has to start a thread.

class Carts : public wire::Carts::Service {
  public:
    explicit Carts(int count) : slots(count) {
    }

    Status Open(Call, const wire::Nothing *, wire::Key *key) override {
        std::lock_guard held(mutex);
        key->set_cart(++opened);
        sessions.emplace(opened, slots.open());
        return Status::OK;
    }

    Status Put(Call, const wire::Order *order, wire::Sum *reply) override {
        return serve(*order,
                     [&](auto &cart) { reply->set_sum(cart.put(order->title(), order->amount(), order->price())); });
    }

    Status Catalog(Call, const wire::Key *key, wire::Articles *reply) override {
        return serve(*key, [&](auto &) {
            reply->mutable_articles()->Reserve(library::article_count);
            for (const auto &[number, title, price, available] : library::articles) {
                auto article = reply->add_articles();
                article->set_number(number);
                article->set_title(title);
                article->set_price(price);
                article->set_available(available);
            }
        });
    }

    Status Halve(Call, const wire::Numbers *numbers, wire::Numbers *reply) override {
        return serve(*numbers, [&](auto &) {
            take(numbers, reply);
            library::halve(*reply->mutable_values());
        });
    }

    Status Echo(Call, const wire::Body *body, wire::Body *reply) override {
        return serve(*body, [&](auto &) { take(body, reply); });
    }

    Status Upload(Call, grpc::ServerReader<wire::Body> *source, wire::Size *reply) override {
        wire::Body body;
        bool has_piece = source->Read(&body);
        return serve(body, [&](auto &cart) {
            for (; has_piece; has_piece = source->Read(&body)) {
                reply->set_size(cart.store(body.content().data(), body.content().size()));
            }
        });
    }

    Status Download(Call, const wire::Size *request, grpc::ServerWriter<wire::Body> *target) override {
        return serve(*request, [&](auto &) {
            wire::Body body;
            body.set_content(library::piece);
            for (int64_t left = request->size(); left > 0 && target->Write(body);) {
                left -= library::piece_bytes;
            }
        });
    }

    Status Close(Call, const wire::Key *key, wire::Nothing *) override {
        std::lock_guard held(mutex);
        sessions.at(key->cart())->push({});
        sessions.erase(key->cart());
        return Status::OK;
    }

  private:
    // Avoids a copy. gRPC does not read the request again.
    template <class Message> static void take(const Message *request, Message *reply) {
        reply->Swap(const_cast<Message *>(request));
    }

    template <class Message> Status serve(const Message &request, Step step) {
        std::unique_lock held(mutex);
        auto session = sessions.at(request.cart());
        held.unlock();
        run(*session, std::move(step));
        return Status::OK;
    }

    Slots slots;
    std::mutex mutex;
    std::map<int64_t, std::shared_ptr<Session>> sessions;
    int64_t opened = 0;
};

int main(int, char **arguments) {
    Carts carts(std::stoi(arguments[1]));
    grpc::ServerBuilder()
        .RegisterService(&carts)
        .SetMaxReceiveMessageSize(-1)
        .SetSyncServerOption(grpc::ServerBuilder::MAX_POLLERS, most_idle_threads)
        .AddListeningPort(arguments[2], grpc::InsecureServerCredentials())
        .BuildAndStart()
        ->Wait();
}
