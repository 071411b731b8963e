// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshTrust

extension KeyDirectory {
    /// Signs and submits a change. The server refuses it if it has a change that `state` lacks.
    func submit(_ setting: FleetChange.Setting, after state: FleetState, to client: NodeClient)
        async throws
    {
        let change: FleetChange = try sign(setting, after: state)
        if change.predecessors == nil {
            let root: RootDocument = try root()
            let claim = FleetChange(
                setting, replacing: state.succession(of: setting).heads, created: change.created,
                key: try enrolKey(of: root), mesh: root.meshID)
            try await client.send(claim)
        }
        try await client.send(change)
    }

    /// Signs a change, dated after the last change of that setting so that it wins.
    func sign(_ setting: FleetChange.Setting, after state: FleetState) throws -> FleetChange {
        let heads: [FleetChange] = state.succession(of: setting).heads
        let (next, overflow) = (heads.first?.created ?? 0).addingReportingOverflow(1)
        guard !overflow else {
            throw Failure(
                "the previous change has the largest possible timestamp; exclude it with 'meshctl keys rotate enrol'"
            )
        }
        var named: [FleetChange]?
        if case .declaration(let declaration) = setting {
            if let problem = declaration.problem { throw Failure(problem) }
            named = heads
        }
        let root: RootDocument = try root()
        return FleetChange(
            setting, replacing: named, created: max(next, try nextPolicyTime()),
            key: try enrolKey(of: root), mesh: root.meshID)
    }
}

extension NodeClient {
    /// Submits a change. A server up to 0.3.0 takes groups and seeds without their claims.
    func send(_ change: FleetChange) async throws {
        do { _ = try await submit(fleetChange: change.encoded) } catch let problem as Problem
            where problem.code == ErrorCode.fleetChangeRefused.rawValue
            && problem.detail.contains("fleet change version")
        {
            guard change.isClaim else {
                throw Failure(
                    "the connected server is too old to store \(change.setting.register); upgrade it"
                )
            }
        }
    }
}
