// In C++, because Abseil has no C interface for this setting.
#include <absl/synchronization/mutex.h>

extern "C" void tide__rpc_locks_plain(void)
{
    absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
}
