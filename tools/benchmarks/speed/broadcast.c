// SPDX-License-Identifier: Apache-2.0
// broadcast DESCRIPTOR...: copies each read from standard input to every descriptor.
#include <stdlib.h>
#include <unistd.h>

int main(int count, char **arguments) {
    char bytes[4096];
    ssize_t size;
    while ((size = read(STDIN_FILENO, bytes, sizeof bytes)) > 0)
        for (int index = 1; index < count; index++)
            if (write(atoi(arguments[index]), bytes, size) != size) return EXIT_FAILURE;
    return size == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
