// SPDX-License-Identifier: Apache-2.0
#include <sqlite3.h>

// Swift cannot call the variadic sqlite3_db_config.
static inline int mesh_sqlite_set_option(sqlite3 *connection, int option, int value) {
    return sqlite3_db_config(connection, option, value, (int *)0);
}
