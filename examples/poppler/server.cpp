/* Serves poppler: the pages of a PDF, their words, and their pixels. */
#include "zhit.hpp"

#include <poppler-document.h>
#include <poppler-page-renderer.h>
#include <poppler-page.h>

using namespace poppler;

struct Word { std::string text; std::array<double, 4> box; };
struct Picture { int width, height; std::vector<char> bgra; };

static std::unique_ptr<document> load(std::istream &pdf) {
    auto bytes = zhit::read_all(pdf);
    std::unique_ptr<document> doc(document::load_from_data(&bytes));
    if (!doc || doc->is_locked()) throw zhit::error("InvalidPdf", "the file is no PDF, or needs a password");
    return doc;
}

static std::vector<Word> words(const page &sheet) {
    std::vector<Word> all;
    for (const text_box &word : sheet.text_list()) {
        byte_array text = word.text().to_utf8();
        rectf box = word.bbox();
        all.push_back({{text.begin(), text.end()}, {box.left(), box.top(), box.right(), box.bottom()}});
    }
    return all;
}

static Picture render(const page &sheet, double dpi) {
    image shot = page_renderer().render_page(&sheet, dpi, dpi);
    return {shot.width(), shot.height(), {shot.data(), shot.data() + size_t(shot.bytes_per_row()) * shot.height()}};
}

int main() {
    zhit::server server;
    server.record<Word>("Word").field("text", &Word::text).field("box", &Word::box);
    server.record<Picture>("Picture").field("width", &Picture::width).field("height", &Picture::height).field("bgra", &Picture::bgra);
    server.type<document>("Doc")
        .method("pages()", &document::pages)
        .method("page(index)", [](document &doc, int index) { return doc.create_page(index); }, zhit::owned);
    server.type<page>("Page").method("words()", words).method("render(dpi)", render);
    server.function("load(pdf)", load);
    return server.serve();
}
