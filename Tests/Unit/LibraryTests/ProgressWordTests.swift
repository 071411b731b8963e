// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshCLI

@Suite struct `The progress of a change` {
    @Test(arguments: ["applied", "installed", "active", "current"])
    func `is done at a terminal, whichever command reports it`(state: String) {
        #expect(ProgressWord.of(state, isTerminal: true) == "done")
    }

    @Test(arguments: ["pending", "waiting"])
    func `is waiting until the server confirms`(state: String) {
        #expect(ProgressWord.of(state, isTerminal: true) == "waiting")
    }

    @Test(arguments: ["held", "fetching", "unreached", "partial", "of_a_later_version"])
    func `is waiting in any other state, which it names`(state: String) {
        #expect(ProgressWord.of(state, isTerminal: true) == "waiting (\(state))")
    }

    @Test(arguments: ["failed", "unknown"])
    func `hides neither a failure nor a lack of news`(state: String) {
        #expect(ProgressWord.of(state, isTerminal: true) == state)
    }

    @Test(arguments: ["applied", "installed", "active", "pending", "held", "failed"])
    func `keeps its released name in a pipe`(state: String) {
        #expect(ProgressWord.of(state, isTerminal: false) == state)
    }
}
