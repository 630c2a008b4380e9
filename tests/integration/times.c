/* Prints the step of the histogram in which zhit.h counts each of these times, in microseconds. */
#include "../../libraries/c/zhit.h"

int main(int count, char **words) {
    for (int word = 1; word < count; word++) {
        zhit_slot_ slot = {0};
        zhit_count_time_(&slot, strtoull(words[word], 0, 10));
        for (int step = 0; step < 23; step++)
            if (slot.times[step]) printf("%d\n", step);
    }
    return 0;
}
