/* Serves a function of a DLL on Windows: it sorts names as the Explorer does, with "page2" before "page10".
   x86_64-w64-mingw32-g++ -std=c++17 -static server.cpp -lws2_32 -o server.exe
   server.exe tcp://192.0.2.5:7100 */
#include "zhit.hpp"

#include <algorithm>
#include <windows.h>

static std::wstring wide(const std::string &text) {
    std::wstring result(text.size() + 1, 0);
    MultiByteToWideChar(CP_UTF8, 0, text.c_str(), -1, result.data(), static_cast<int>(result.size()));
    return result;
}

int main(int, char **words) {
    HMODULE dll = LoadLibraryW(L"shlwapi.dll");
    auto symbol = reinterpret_cast<void (*)()>(dll ? GetProcAddress(dll, "StrCmpLogicalW") : nullptr);
    if (!symbol) {
        fprintf(stderr, "cannot load StrCmpLogicalW from shlwapi.dll: error %lu\n", GetLastError());
        return 1;
    }
    auto compare = reinterpret_cast<int(WINAPI *)(PCWSTR, PCWSTR)>(symbol);

    zhit::server server;
    server.function("sort(names)", [compare](std::vector<std::string> names) {
        std::stable_sort(names.begin(), names.end(), [&](auto &a, auto &b) { return compare(wide(a).c_str(), wide(b).c_str()) < 0; });
        return names;
    });
    return server.serve(words[1]);
}
