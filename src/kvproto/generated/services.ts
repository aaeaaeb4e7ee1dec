// Written by scripts/generate-protos.mjs: every service, by its full name.
import type * as backup from './backup.js'
import type * as cdcpb from './cdcpb.js'
import type * as diagnosticspb from './diagnosticspb.js'
import type * as etcdserverpb from './etcdserverpb.js'
import type * as grpc from './grpc.js'
import type * as import_sstpb from './import_sstpb.js'
import type * as keyspacepb from './keyspacepb.js'
import type * as logbackup from './logbackup.js'
import type * as meta_storagepb from './meta_storagepb.js'
import type * as pdpb from './pdpb.js'
import type * as resource_manager from './resource_manager.js'
import type * as tikvpb from './tikvpb.js'

export interface Services {
  'backup.Backup': backup.BackupService
  'cdcpb.ChangeData': cdcpb.ChangeDataService
  'diagnosticspb.Diagnostics': diagnosticspb.DiagnosticsService
  'etcdserverpb.KV': etcdserverpb.KVService
  'etcdserverpb.Watch': etcdserverpb.WatchService
  'etcdserverpb.Lease': etcdserverpb.LeaseService
  'etcdserverpb.Cluster': etcdserverpb.ClusterService
  'etcdserverpb.Maintenance': etcdserverpb.MaintenanceService
  'grpc.health.v1.Health': grpc.HealthService
  'import_sstpb.ImportSST': import_sstpb.ImportSSTService
  'keyspacepb.Keyspace': keyspacepb.KeyspaceService
  'logbackup.LogBackup': logbackup.LogBackupService
  'meta_storagepb.MetaStorage': meta_storagepb.MetaStorageService
  'pdpb.PD': pdpb.PDService
  'resource_manager.ResourceManager': resource_manager.ResourceManagerService
  'tikvpb.Tikv': tikvpb.TikvService
}
