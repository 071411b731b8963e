// SPDX-License-Identifier: Apache-2.0

// This compiled against the release without importing Foundation.
import MeshClient

func label(_ name: String, price: Double) -> String {
    name.trimmingCharacters(in: .whitespaces) + String(format: " %.2f", price)
}
