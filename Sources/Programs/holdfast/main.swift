// SPDX-License-Identifier: Apache-2.0

import MeshCLI
import MeshDaemon
import MeshProcess

switch InvokedProgram.current {
case .meshd: await runMeshd()
case .meshctl: await runMeshctl()
}
