// SPDX-License-Identifier: Apache-2.0

import MeshCLI

await runMeshctl()
