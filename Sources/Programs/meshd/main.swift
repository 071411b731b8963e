// SPDX-License-Identifier: Apache-2.0

import MeshDaemon

#if Postgres
    import MeshDaemonPostgres

    await runMeshd(postgres: PostgresChoice.init)
#else
    await runMeshd()
#endif
