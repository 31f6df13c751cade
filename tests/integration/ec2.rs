//! End-to-end tests of a cluster on EC2, with the lab's endpoint in its mode without machines:
//! plan, creation and IAM permissions.

use std::process::{Child, Command, Output, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

const EXAMPLE: &str = include_str!("../../examples/swarm-aws.kit");
const ELASTIC_IP: &str = include_str!("../../examples/elastic-ip.kit");

/// Timeout for the start of the first machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs one test at a time, because all tests share the log of calls.
static TURN: Mutex<()> = Mutex::new(());

/// An account at the lab's endpoint, with the example as the test's cluster.
struct Account {
    name: String,
    directory: tempfile::TempDir,
    _turn: MutexGuard<'static, ()>,
}

/// A running `kitc`, which is killed when this is dropped.
struct Applying(Child);

impl Drop for Applying {
    fn drop(&mut self) {
        // The process may have ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Account {
    /// Prepares an account with a key pair.
    fn of(test: &str) -> Self {
        // The tests must never reach AWS itself.
        std::env::var_os("AWS_ENDPOINT_URL")
            .expect("the variables of `tests/lab/hypervisor start --no-machines`");
        let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join("cluster.kit"), EXAMPLE).expect("written");
        let account = Self {
            name: format!("{test}{}", std::process::id()),
            directory,
            _turn: turn,
        };
        account.by_hand(&format!("ec2.create_key_pair(KeyName='{}')", account.name));
        account
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args(arguments)
            .current_dir(self.directory.path())
            .env_remove("KIT_STATE_DIR")
            .stdin(Stdio::null());
        command
            .env("KIT_PUBLIC_PARAMS", "name,ssh_key,admins")
            .env("KIT_PARAM_NAME", &self.name)
            .env("KIT_PARAM_SSH_KEY", &self.name);
        // The machines do not exist, so no login may leave this computer.
        command
            .env("KIT_PARAM_ADMINS", "203.0.113.0/24")
            .env("KIT_SSH", "false");
        command
    }

    fn ok(&self, arguments: &[&str]) -> Output {
        let output = self.command(arguments).output().expect("kitc starts");
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        output
    }

    fn plan(&self) -> String {
        String::from_utf8(self.ok(&["plan", "cluster.kit"]).stdout).expect("text")
    }

    /// Starts to create the cluster, and waits until the first machine runs.
    fn begin(&self) -> Applying {
        let mut command = self.command(&[
            "apply",
            "cluster.kit",
            "--yes",
            "--no-wait",
            "--format",
            "json",
        ]);
        let applying = Applying(
            command
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .spawn()
                .expect("kitc starts"),
        );
        let until = Instant::now() + TIMEOUT;
        while !self.plan().contains("its node is not ready yet") {
            assert!(
                Instant::now() < until,
                "the first machine does not run: {}",
                self.plan()
            );
            sleep(Duration::from_millis(300));
        }
        applying
    }

    /// Creates the cluster, and pretends that its first manager has initialized the Swarm. Returns
    /// the JSON output of `kitc apply`.
    fn form(&self) -> serde_json::Value {
        let mut applying = self.begin();
        // The leader sets this tag once the Swarm exists.
        self.by_hand(
            "volume = [volume for volume in tagged(ec2.describe_volumes()['Volumes']) if dict(Key='kit:address', Value='managers.m1') in volume['Tags'] and volume['Size'] == 20][0]
ec2.create_tags(Resources=[volume['VolumeId']], Tags=[dict(Key='kit:formed', Value='true')])",
        );
        assert!(applying.0.wait().expect("it ends").success());
        serde_json::from_reader(applying.0.stdout.take().expect("a pipe")).expect("only JSON")
    }

    /// Returns the error output of a command that must fail, on one line.
    fn error_of(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().expect("kitc starts");
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stderr)
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Runs a Python script that uses the account outside of Kit. Returns the words that it prints.
    fn by_hand(&self, script: &str) -> Vec<String> {
        let tool = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/apis/ec2/moto");
        let script = format!(
            "import boto3, json, os, urllib.request
ec2, iam = boto3.client('ec2'), boto3.client('iam')
def lab(verb, body=None):
    return urllib.request.urlopen(os.environ['AWS_ENDPOINT_URL'] + '/_lab/' + verb, body and json.dumps(body).encode()).read()
def tagged(things): return [thing for thing in things if '{name}' in [tag['Value'] for tag in thing.get('Tags', [])]]
def launch(subnet, ip):
    made = ec2.run_instances(ImageId=os.environ['KIT_LAB_AMI'], InstanceType='t3.small', MinCount=1, MaxCount=1,
                             SubnetId=subnet, PrivateIpAddress=ip)
    return made['Instances'][0]['InstanceId']
{script}",
            name = self.name,
        );
        let done = Command::new(tool)
            .args(["python", "-c", &script])
            .output()
            .expect("the lab's own client");
        assert!(done.status.success(), "{done:?}");
        String::from_utf8_lossy(&done.stdout)
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    }
}

/// Resources of others in the account, even with the same addresses, are reported only if they are
/// in conflict.
#[test]
#[ignore = "needs an EC2 endpoint"]
fn plan_reports_only_conflicting_resources() {
    let account = Account::of("plan");
    let others = account.by_hand(
        "vpc = ec2.create_vpc(CidrBlock='172.31.0.0/16')['Vpc']['VpcId']
subnet = ec2.create_subnet(VpcId=vpc, CidrBlock='172.31.16.0/20', AvailabilityZone='us-east-1a')['Subnet']['SubnetId']
print(vpc, subnet, launch(subnet, '172.31.16.101'), launch(subnet, '172.31.16.102'))",
    );
    let shown = account.plan();
    let is_silent = |shown: &str| others.iter().all(|other| !shown.contains(other.as_str()));
    assert!(
        shown.contains("9 to create") && is_silent(&shown),
        "{shown}"
    );
    // The cluster's name is claimed, but no network exists yet.
    account.by_hand(
        "lab('fault', dict(action='CreateVpc', code='UnauthorizedOperation', status=403))",
    );
    assert!(
        !account
            .command(&["apply", "cluster.kit", "--yes"])
            .output()
            .expect("kitc starts")
            .status
            .success()
    );
    let shown = account.plan();
    assert!(
        shown.contains("9 to create") && is_silent(&shown),
        "{shown}"
    );
    drop(account.begin());
    let shown = account.plan();
    assert!(is_silent(&shown), "{shown}");
    let unmanaged = account.by_hand(
        "subnet = tagged(ec2.describe_subnets()['Subnets'])[0]['SubnetId']
for some in ec2.describe_instances(Filters=[dict(Name='private-ip-address', Values=['172.31.16.102'])])['Reservations']:
    for own in tagged(some['Instances']):
        ec2.terminate_instances(InstanceIds=[own['InstanceId']])
        ec2.get_waiter('instance_terminated').wait(InstanceIds=[own['InstanceId']], WaiterConfig=dict(Delay=1))
print(launch(subnet, '172.31.16.102'))
lab('calls-clear')",
    );
    let shown = account.plan();
    let conflict = format!("IP address is in use by instance {}", unmanaged[0]);
    assert!(
        shown
            .lines()
            .any(|line| line.contains("managers.m2") && line.contains(&conflict)),
        "{shown}"
    );
    assert!(is_silent(&shown), "{shown}");
    let calls = account.by_hand("print(*[call['action'] for call in json.loads(lab('calls')) if 'DryRun' not in call['params']])");
    let reads = |call: &String| call.starts_with("Describe") || call.contains(":Get");
    assert!(
        !calls.is_empty() && calls.iter().all(reads),
        "a plan changes nothing: {calls:?}"
    );
}

#[test]
#[ignore = "needs an EC2 endpoint"]
fn plan_names_missing_permissions_and_creates_nothing() {
    let account = Account::of("dry");
    assert!(!account.plan().contains("do not allow"));
    let created = account.by_hand(
        "reads = dict(Effect='Allow', Action=['ec2:Describe*', 'ec2:Create*Gateway', 'ec2:CreateTags', 'iam:Get*'], Resource='*')
lab('policies/reader', [dict(Version='2012-10-17', Statement=[reads])])
print(*tagged(ec2.describe_vpcs()['Vpcs'] + ec2.describe_volumes()['Volumes'] + ec2.describe_internet_gateways()['InternetGateways']))",
    );
    assert_eq!(created, [""; 0]);
    let mut plan = account.command(&["plan", "cluster.kit"]);
    let output = plan
        .env("AWS_ACCESS_KEY_ID", "reader")
        .output()
        .expect("kitc starts");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        text.contains("do not allow ec2:CreateVpc, ec2:CreateVolume,"),
        "{output:?}"
    );
}

#[test]
#[ignore = "needs an EC2 endpoint"]
fn plan_refuses_a_source_that_is_no_security_group() {
    let account = Account::of("source");
    for source in ["net.id", "\"web\""] {
        let file = format!(
            "{EXAMPLE}resource web = aws.SecurityGroup {{ vpc_id = net.id, allow = [{{ port = 80, from_group = {source} }}] }}\n"
        );
        std::fs::write(account.directory.path().join("cluster.kit"), file).expect("written");
        let error = account.error_of(&["apply", "cluster.kit", "--yes"]);
        assert!(
            error.contains("expected the ID of a security group"),
            "{error}"
        );
    }
}

/// The role of a cluster that an older `kitc` created can lack new permissions.
#[test]
#[ignore = "needs an EC2 endpoint"]
fn apply_adds_missing_permissions_to_the_role() {
    let account = Account::of("rights");
    account.form();
    let prints = |what: &str| {
        account
            .error_of(&["apply", "cluster.kit", "--yes"])
            .contains(what)
    };
    let renewed = format!(
        "kit-{} has all permissions that the managers need",
        account.name
    );
    assert!(!prints(&renewed), "no permission is missing");
    let role = format!("kit-{}", account.name);
    account.by_hand(&format!(
        "policy = iam.get_role_policy(RoleName='{role}', PolicyName='kit')['PolicyDocument']
for statement in policy['Statement']:
    if statement['Sid'] == 'ChangeWhatIsOurs': statement['Action'].remove('ec2:StopInstances')
iam.put_role_policy(RoleName='{role}', PolicyName='kit', PolicyDocument=json.dumps(policy))"
    ));
    assert!(prints(&renewed));
    assert!(!prints(&renewed), "the permissions are complete");
    account
        .by_hand("lab('fault', dict(action='iam:GetRolePolicy', code='AccessDenied', status=403))");
    assert!(
        prints("may lack permissions: AccessDenied"),
        "apply continues with a warning if it may not read the role"
    );
}

#[test]
#[ignore = "needs an EC2 endpoint"]
fn running_cluster_is_changed_only_through_a_manager() {
    let account = Account::of("again");
    assert_eq!(account.form()["kind"], "summary");
    for command in [
        &["apply", "--yes"][..],
        &["apply", "--yes", "--no-wait"],
        &["plan"],
    ] {
        let error = account
            .error_of(&[command, &["cluster.kit", "--set", "admins=198.51.100.0/24"]].concat());
        assert!(
            error.contains("KIT8030")
                && error.contains("managers.m1: its console output has no host key"),
            "{error}"
        );
    }
}

#[test]
#[ignore = "needs an EC2 endpoint"]
fn credentials_of_sso_and_login_work() {
    let account = Account::of("sso");
    let home = account.directory.path();
    let write = |path: String, text: &str| {
        std::fs::create_dir_all(home.join(&path).parent().expect("a directory")).expect("created");
        std::fs::write(home.join(path), text).expect("written");
    };
    let session = "arn:aws:iam::123456789012:user/ops";
    let sso = "sso_start_url = https://sso.example/start\nsso_region = us-east-1\nsso_account_id = 123456789012\nsso_role_name = ops";
    write(
        ".aws/config".to_owned(),
        &format!("[profile sso]\n{sso}\n[profile login]\nlogin_session = {session}\n"),
    );
    // The AWS CLI names its caches by the SHA-1 of the start URL, and by the SHA-256 of the
    // session.
    let expiry = r#""expiresAt": "2100-01-01T00:00:00Z""#;
    write(
        ".aws/sso/cache/98df91031e87f97bfc088c045be6442dc5d70b2a.json".to_owned(),
        &format!(r#"{{"accessToken": "lab", {expiry}}}"#),
    );
    let keys = format!(
        r#"{{"accessKeyId": "lab", "secretAccessKey": "lab", "sessionToken": "lab", "accountId": "123456789012", {expiry}}}"#
    );
    let token = format!(
        r#"{{"accessToken": {keys}, "tokenType": "aws_sigv4", "refreshToken": "lab", "clientId": "lab", "dpopKey": "lab"}}"#
    );
    let hash = kit_graph::sha256_hex(session.as_bytes());
    write(
        format!(
            ".aws/login/cache/{}.json",
            hash.trim_start_matches("sha256:")
        ),
        &token,
    );
    for profile in ["sso", "login"] {
        let mut plan = account.command(&["plan", "cluster.kit"]);
        plan.env_remove("AWS_ACCESS_KEY_ID")
            .env_remove("AWS_SECRET_ACCESS_KEY")
            .env("AWS_EC2_METADATA_DISABLED", "true");
        let output = plan
            .env("HOME", home)
            .env("AWS_PROFILE", profile)
            .output()
            .expect("kitc starts");
        assert!(output.status.success(), "{profile}: {output:?}");
    }
}

#[test]
#[ignore = "needs an EC2 endpoint"]
fn trace_has_each_request_and_no_account() {
    let account = Account::of("trace");
    account.by_hand(
        "lab('calls-clear'); lab('fault', dict(action='RunInstances', code='Blocked', status=400))",
    );
    let mut apply = account.command(&["apply", "cluster.kit", "--yes"]);
    let error = String::from_utf8(
        apply
            .env("KIT_TRACE", "trace")
            .output()
            .expect("kitc starts")
            .stderr,
    )
    .expect("text");
    assert!(
        error.contains("Blocked") && error.contains("contact AWS Support"),
        "{error}"
    );
    let trace = std::fs::read_to_string(account.directory.path().join("trace")).expect("a trace");
    let requests: Vec<serde_json::Value> = trace
        .lines()
        .filter(|line| line.contains(r#""action""#))
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    assert_eq!(
        account.by_hand("print(len(json.loads(lab('calls'))))"),
        [requests.len().to_string()]
    );
    let launch = requests.last().expect("a request");
    assert_eq!(
        (&launch["action"], &launch["status"], &launch["code"]),
        (&"RunInstances".into(), &400.into(), &"Blocked".into())
    );
    assert!(
        ["timestamp", "token", "request_id"]
            .iter()
            .all(|field| launch[field].is_string()),
        "{launch}"
    );
    assert!(
        !trace.contains("123456789012") && !trace.contains("UserData"),
        "{trace}"
    );
}

#[test]
#[ignore = "needs an EC2 endpoint"]
fn destroy_ends_at_a_permanent_error() {
    let account = Account::of("denied");
    drop(account.begin());
    let destroy = ["destroy", "cluster.kit", "--yes", &account.name];
    account.by_hand(
        "lab('fault', dict(action='TerminateInstances', code='OperationNotPermitted', status=400))",
    );
    assert!(
        account
            .error_of(&destroy)
            .contains("the provider refuses to destroy a part")
    );
}

/// A security group takes several calls. Here the answer to the first is lost, and `kitc` must
/// continue.
#[test]
#[ignore = "needs an EC2 endpoint"]
fn interrupted_security_group_is_completed() {
    let account = Account::of("begun");
    account.by_hand(
        "lab('fault', dict(action='CreateSecurityGroup', code='InternalError', when='after'))",
    );
    drop(account.begin());
}

/// The Elastic IP is associated before the machine exists.
#[test]
#[ignore = "needs an EC2 endpoint"]
fn first_machine_has_its_elastic_ip() {
    let account = Account::of("entry");
    let given = account.by_hand(
        "ip = ec2.allocate_address(Domain='vpc'); print(ip['AllocationId'], ip['PublicIp'])",
    );
    let param = "param elastic_ip: string";
    let file = ELASTIC_IP.replace(param, &format!("{param} = \"{}\"", given[0]));
    std::fs::write(account.directory.path().join("cluster.kit"), file).expect("written");
    drop(account.begin());
    let machines = account.by_hand(
        "machines = [machine for some in ec2.describe_instances()['Reservations'] for machine in some['Instances']]
first = [machine for machine in tagged(machines) if dict(Key='kit:address', Value='managers.m1') in machine['Tags']]
print(*[word for machine in first for word in (machine['PrivateIpAddress'], machine['PublicIpAddress'])])",
    );
    assert_eq!(machines, ["172.31.16.101", given[1].as_str()]);
}
