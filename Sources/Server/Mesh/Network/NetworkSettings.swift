// SPDX-License-Identifier: Apache-2.0

internal import MeshLink
internal import MeshStore
internal import MeshTransport

extension MeshConfiguration {
    var beacons: BeaconPort.Group {
        var settings = BeaconPort.Group()
        settings.v4 = beaconGroup
        settings.v6 = beaconGroup6
        settings.port = beaconPort
        settings.ttl = beaconTTL
        settings.interfaces = interfaces
        return settings
    }
}

extension DataDirectory.Identity {
    var linkIdentity: LinkIdentity {
        LinkIdentity(
            certificate: certificate, key: linkKey, root: root, secrets: secrets,
            version: meshVersion)
    }
}
