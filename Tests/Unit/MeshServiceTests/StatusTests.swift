// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import Testing

@Suite struct `A server's status` {
    @Test(arguments: [nil, 0, 5] as [Int?])
    func `tells a disk that could not be measured from a full one`(free: Int?) {
        var view = StatusView(
            mesh: "test", meshId: "00", node: "a", id: "00", site: "s1", role: "edge",
            version: "1", incarnation: "1", uptimeSeconds: 0, linked: 0, gateway: nil,
            clockOffsetSeconds: nil, scopes: [], diskBytes: 0, diskFreeBytes: 0, holes: 0,
            interfaces: [], addresses: [], trouble: [])
        view.measuredDiskFreeBytes = free
        #expect(view.measuredDiskFreeBytes == free)
        let isUnknown: Bool? = free == nil ? true : nil
        #expect(view.diskFreeUnknown == isUnknown)
    }
}
