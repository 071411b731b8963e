// SPDX-License-Identifier: Apache-2.0

// Code for 0.3.0 that uses the types and initialisers which now have other names.

import MeshClient
import MeshCore

extension Life {
    var isOrdinary: Bool { !isSeal }
}

func author(_ node: NodeID) -> Author { Author(node: node, life: Life(drawn: 1)) }

func isFull(_ word: StableWord<WhyView>) -> Bool { word == .diskFull }

func export(_ endpoint: Endpoint) async throws -> AnswerLines.Iterator {
    let clients = [NodeClient(endpoint), NodeClient(endpoint, patience: .seconds(1))]
    return try await clients[0].signedExport("menu").makeAsyncIterator()
}
