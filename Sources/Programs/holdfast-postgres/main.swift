// SPDX-License-Identifier: Apache-2.0

import MeshCLI
import MeshDaemon
import MeshDaemonPostgres
import MeshProcess

switch InvokedProgram.current {
case .meshd: await runMeshd(postgres: PostgresChoice.init)
case .meshctl: await runMeshctl()
}
